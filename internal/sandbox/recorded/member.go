package recorded

import (
	"bytes"
	_ "embed" // the sample
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"
)

//go:embed testdata/member-567c756.tar.gz
var member []byte

// The member of the sample, its address in the embedded store, and its cluster's system identifier.
const (
	Name   = "pg2"
	Addr   = "127.0.0.1:28222"
	System = "7725359685996873036"
)

// Member unpacks what an agent of 567c756 has stored, and returns the directory. It has run, raft, data.unarchived, and
// the agent's files in data.
//
// The member is one of three, in synchronous and failsafe mode, with the permanent slots barman and cdc. As the primary
// it went through `pg-upgrade --link --hold` from 15 to 17 and `--open`. Then the archive failed, and it handed over to
// pg1. The first of three queued WAL segments is left out for its size.
func Member(tb testing.TB) string {
	tb.Helper()
	return unpackBytes(tb, member)
}

//go:embed testdata/member-d22623a.tar.gz
var siteMember []byte

// Name, Addr and System of SiteMember.
const (
	SiteName   = "n1"
	SiteAddr   = "127.0.0.1:63383"
	SiteSystem = "7725638268151180651"
)

// SiteMember is Member for an agent of d22623a. It also has the history files and pg_wal/unarchived.
//
// The member is in the site east, and n2 and n3 are in west, with synchronous_cross_site: prefer_remote. As the primary it
// went through `restore --before-xid`. Then the archive failed, it switched over to west, and its host was killed.
func SiteMember(tb testing.TB) string {
	tb.Helper()
	return unpackBytes(tb, siteMember)
}

//go:embed testdata/member-a7e6c35.tar.gz
var joinedMember []byte

// Name, Addr and System of JoinedMember, and the leader that it followed.
const (
	JoinedName   = "pg1"
	JoinedAddr   = "10.0.0.11:2222"
	JoinedSystem = "7726183849657549132"
	JoinedLeader = "pg2"
)

// JoinedMember is Member for an agent of a7e6c35. It also has data.given-up, without its WAL segments.
//
// The member is one of three from `regent init --async`, with a router. As the primary it went through `restore --to-name`, and
// made a backup. Then it was killed with two rows that no standby had, and saved them when it rejoined.
func JoinedMember(tb testing.TB) string {
	tb.Helper()
	return unpackBytes(tb, joinedMember)
}

//go:embed testdata/member-0eb5a2f.tar.gz
var quorumMember []byte

// Name, Addr and System of QuorumMember, and the leader that it followed.
const (
	QuorumName   = "pg1"
	QuorumAddr   = "10.0.0.11:2222"
	QuorumSystem = "7727017291369133176"
	QuorumLeader = "pg2"
)

// QuorumMember is Member for an agent of 0eb5a2f5. It also has the end of the leader's journal, in leader/run/journal.
//
// The member is one of three from `regent init --backups`, in quorum mode, after two rounds of a rotation. As the primary it went
// through `pg-upgrade --link` from 15 to 17, and switched over. The agents were re-executed as the leader and as a standby, so the
// journals have snapshots of both states.
func QuorumMember(tb testing.TB) string {
	tb.Helper()
	return unpackBytes(tb, quorumMember)
}

// WholeFile is Whole for a file.
func WholeFile(tb testing.TB, path string, read any) {
	tb.Helper()
	stored, err := os.ReadFile(path)
	if err != nil {
		tb.Fatal(err)
	}
	Whole(tb, stored, read)
}

func unpackBytes(tb testing.TB, content []byte) string {
	tb.Helper()
	archive := filepath.Join(tb.TempDir(), "member.tar.gz")
	if err := os.WriteFile(archive, content, 0o600); err != nil {
		tb.Fatal(err)
	}
	return Unpack(tb, archive)
}

// Whole fails the test unless a value that was read from stored JSON still has all of it when it is encoded again.
func Whole(tb testing.TB, stored []byte, read any) {
	tb.Helper()
	again, err := json.Marshal(read)
	if err != nil {
		tb.Fatal(err)
	}
	if path := lost(decode(tb, stored), decode(tb, again), "$"); path != "" {
		tb.Errorf("%s is lost from %s", path, stored)
	}
}

func decode(tb testing.TB, text []byte) (value any) {
	tb.Helper()
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&value); err != nil {
		tb.Fatalf("%v: %s", err, text)
	}
	return value
}

// lost returns the path of something in was that is no longer there, or "".
func lost(was, is any, path string) string {
	switch was := was.(type) {
	case map[string]any:
		is, _ := is.(map[string]any)
		for name, value := range was {
			if path := lost(value, is[name], path+"."+name); path != "" {
				return path
			}
		}
	case []any:
		is, _ := is.([]any)
		for i, value := range was {
			if i >= len(is) || lost(value, is[i], path) != "" {
				return fmt.Sprintf("%s[%d]", path, i)
			}
		}
	default:
		if !reflect.DeepEqual(was, is) {
			return path
		}
	}
	return ""
}
