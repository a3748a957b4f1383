// Package metrics counts what an agent does, and writes the Prometheus text format.
//
//	agent's loop ── Stepped ──▶ Meter ◀── round trips ── Store (around the agent's dcs.Store)
//	                             │
//	                             ▼
//	GET /metrics ─────────────▶ Page: Patroni's names first (package api), then Regent's
//
// Prometheus's client library keeps and prints the histograms. Page writes the other lines itself, because scripts read
// Patroni's: the library would sort their labels, and print a WAL position as 5.0331648e+07.
// There are no globals; a Meter belongs to one agent.
package metrics
