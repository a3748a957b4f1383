package daemon

import "time"

// startupDuration is how long after its start an agent or a witness has reached its steady state. It then returns the memory
// that only the start needed, because an idle process would take minutes to do so.
const startupDuration = 10 * time.Second
