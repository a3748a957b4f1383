// Package chronicle reconstructs what happened in a cluster: which member had which role when, why, and what each
// outage cost.
//
//	a member's journal ─▶ Book ─▶ Account ─┐
//	another member's, over REST ─▶ Account ─┴─▶ Merge ─▶ History ─▶ the web page, the incident report
//
// It reports only what was journaled and recomputes nothing, so it also reads the journals of other releases. Times are
// from each member's own clock.
package chronicle
