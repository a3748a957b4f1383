package restclient

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
)

// maxStatus is the most bytes of a status that are read.
const maxStatus = 1 << 20

// Status is a member's answer to GET /patroni, from Patroni or from Regent.
type Status struct {
	State          string          `json:"state"`
	Role           string          `json:"role"`
	Started        string          `json:"postmaster_start_time"`
	ServerVersion  int             `json:"server_version"`
	Timeline       events.Timeline `json:"timeline"`
	System         events.SystemID `json:"database_system_identifier"`
	PendingRestart bool            `json:"pending_restart"`
	// StoreSeen is when its DCS last answered, in Unix seconds by its own clock, or 0.
	StoreSeen float64 `json:"dcs_last_seen"`
	// WAL is nil if the member's PostgreSQL does not answer.
	WAL *WAL `json:"xlog"`
	// ReplicationState is the member's own, which Patroni reports from 3.0.4 on. Replication are the standbys that it sends WAL to.
	ReplicationState string `json:"replication_state"`
	Replication      []struct {
		Name  events.NodeName `json:"application_name"`
		State string          `json:"state"`
	} `json:"replication"`
	Tags           events.Tags                           `json:"-"`
	WatchdogFailed bool                                  `json:"-"`
	Patroni        struct{ Name, Scope, Version string } `json:"patroni"`
	// Regent is zero for a member that runs Patroni.
	Regent RegentStatus `json:"regent"`
}

// WAL has the positions of a running server. Location is set for a primary, and the others for a standby.
type WAL struct {
	Location *events.LSN `json:"location"`
	Received events.LSN  `json:"received_location"`
	Replayed events.LSN  `json:"replayed_location"`
}

// RegentStatus holds the fields that Patroni doesn't send. docs/reference/rest.md describes them.
type RegentStatus struct {
	Phase         string            `json:"phase"`
	Status        string            `json:"status"`
	Reason        string            `json:"reason"`
	Progress      *pgmgr.Progress   `json:"progress"`
	DownAt        events.LSN        `json:"down_at"`
	DownTimeline  events.Timeline   `json:"down_timeline"`
	DownExact     bool              `json:"down_exact"`
	Yields        string            `json:"yields"`
	Replaying     bool              `json:"replaying"`
	BlockedBy     string            `json:"replay_blocked_by"`
	Detached      *events.Revision  `json:"detached"`
	OwnTimeline   bool              `json:"own_timeline"`
	LeftHistoryAt events.LSN        `json:"left_history_at"`
	DataID        events.DataID     `json:"data_id"`
	Term          uint64            `json:"term"`
	SyncSeen      events.Revision   `json:"sync_seen"`
	Arrived       string            `json:"arrived"`
	Path          string            `json:"dcs_path"`
	LeaseDigest   string            `json:"lease_digest"`
	RestartDue    bool              `json:"restart_due"`
	ReinitDue     bool              `json:"reinit_due"`
	ReinitRefused string            `json:"reinit_refused"`
	Retrying      bool              `json:"retrying"`
	Calling       bool              `json:"calling"`
	Fencing       string            `json:"fencing"`
	Watchdog      string            `json:"watchdog"`
	LoginFails    string            `json:"login_fails"`
	Journal       string            `json:"journal_degraded"`
	Poolers       map[string]string `json:"poolers"`
}

// Position is what a primary has written, or a standby has received or replayed. It is 0 if PostgreSQL does not answer.
func (s Status) Position() events.LSN {
	switch {
	case s.WAL == nil:
		return 0
	case s.Writes():
		return *s.WAL.Location
	default:
		return max(s.WAL.Received, s.WAL.Replayed)
	}
}

// Writes reports whether the member's PostgreSQL answers, and is not in recovery.
func (s Status) Writes() bool { return s.WAL != nil && s.WAL.Location != nil }

// ParseStatus decodes a status. If only some fields have the wrong type, it returns the others with the error.
func ParseStatus(body []byte) (Status, error) {
	var doc struct {
		Status
		NewerWAL *WAL            `json:"wal"`
		RawTags  json.RawMessage `json:"tags"`
		Watchdog json.RawMessage `json:"watchdog_failed"`
	}
	err := json.Unmarshal(body, &doc)
	doc.Tags, doc.WatchdogFailed = dcs.DecodeTags(doc.RawTags), dcs.Flag(doc.Watchdog)
	if doc.WAL == nil {
		doc.WAL = doc.NewerWAL
	}
	return doc.Status, err
}

// Answer is a status, and what its HTTP response shows.
type Answer struct {
	Status
	// Responded is set if a server has sent a response, even one that is cut short or is no status.
	Responded bool
	// Date is the server's clock in whole seconds, or zero. Certificates are those that it has presented.
	Date         time.Time
	Certificates []*x509.Certificate
}

// HeardStoreWithin reports whether the member's DCS had answered it within that time, by the member's own clock.
func (a Answer) HeardStoreWithin(d time.Duration) bool {
	return a.StoreSeen > 0 && !a.Date.IsZero() && a.Date.Sub(time.Unix(int64(a.StoreSeen), 0)) <= d
}

// UnreadableError means that a whole response has arrived, and that it is no status.
type UnreadableError struct{ error }

// GetStatus asks for the status at a member's published address. It accepts any status code, because Patroni sends 503
// with a status if PostgreSQL is down. The caller sets the timeout and the recipient by ctx.
func GetStatus(ctx context.Context, client *http.Client, apiURL string) (Answer, error) {
	return getStatus(ctx, client, apiURL, http.Header{headerHurry: hurry(ctx, 0)})
}

// HeaderElection marks a request for the status that comes from an agent, because the leader lock may be about to move.
const HeaderElection = "Regent-Election"

// GetStatusForElection is GetStatus with HeaderElection. travel is how much of its time the network may take.
func GetStatusForElection(ctx context.Context, client *http.Client, apiURL string, travel time.Duration) (Answer, error) {
	return getStatus(ctx, client, apiURL, http.Header{HeaderElection: {"1"}, headerHurry: hurry(ctx, travel)})
}

// headerHurry says whether the sender of a request for the status waits for less than Patient.
const headerHurry = "Regent-Hurry"

// Patient is the least time that a sender waits who is in no hurry.
const Patient = 950 * time.Millisecond

// hurry returns the value of headerHurry.
func hurry(ctx context.Context, travel time.Duration) []string {
	end, limited := ctx.Deadline()
	return []string{fmt.Sprint(limited && time.Until(end)-travel < Patient)}
}

// InHurry reports whether a request needs the agent's answer even before a slow PostgreSQL has given its own. Earlier releases
// don't say, and their timeouts rely on it.
func InHurry(h http.Header) bool {
	fromRegent := h.Get(HeaderElection) != "" || h.Get(HeaderRecipient) != ""
	return h.Get(headerHurry) == "true" || h.Get(headerHurry) == "" && fromRegent
}

// GetStatusInHurry is GetStatus for a caller that needs only the agent's answer.
func GetStatusInHurry(ctx context.Context, client *http.Client, apiURL string) (Answer, error) {
	return getStatus(ctx, client, apiURL, http.Header{headerHurry: {"true"}})
}

func getStatus(ctx context.Context, client *http.Client, apiURL string, header http.Header) (Answer, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, apiURL, nil)
	if err != nil {
		return Answer{}, err
	}
	req.Header = header
	resp, err := client.Do(req)
	if err != nil {
		return Answer{}, err
	}
	defer resp.Body.Close()
	a := Answer{Responded: true}
	a.Date, _ = http.ParseTime(resp.Header.Get("Date")) // zero if it is missing
	if resp.TLS != nil {
		a.Certificates = resp.TLS.PeerCertificates
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxStatus))
	if err != nil {
		return a, err
	}
	a.Status, err = ParseStatus(body)
	if other := a.CheckSender(ctx); other != nil {
		return Answer{}, other
	}
	if err != nil {
		return a, UnreadableError{fmt.Errorf("read the answer of %s (%s): %w", apiURL, resp.Status, err)}
	}
	return a, nil
}
