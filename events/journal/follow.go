package journal

import "sort"

// After returns up to n of the records after number seq that are still in memory, oldest first. It also returns a
// channel that is closed at the next Append. ok is false if the records in memory begin later; ReadFrom reads the
// missing ones from the disk. A follower calls After at its own pace, and the journal never waits for it.
func (j *Journal) After(seq uint64, n int) (records []Record, more <-chan struct{}, ok bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.appended == nil {
		j.appended = make(chan struct{})
	}
	from := sort.Search(len(j.recent), func(i int) bool { return j.recent[i].Seq > seq })
	switch {
	case from < len(j.recent):
		ok = j.recent[from].First() <= seq+1
	default:
		ok = j.seq <= seq
	}
	if ok {
		records = append(records, j.recent[from:min(len(j.recent), from+n)]...)
	}
	return records, j.appended, ok
}

// Dir is the journal's directory.
func (j *Journal) Dir() string { return j.dir }
