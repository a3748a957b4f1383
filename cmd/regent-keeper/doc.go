// Command regent-keeper is the parent process of one PostgreSQL server. It is the last safeguard that stops the server
// from accepting writes without permission.
//
//	   agent ──── Unix socket, lines of JSON ────┐        (may disconnect and reconnect)
//	                                             ▼
//	┌─ regent-keeper ─────────────────────────────────────────────────────┐
//	│ frontend  the newest attached connection commands; others only read │
//	│   │                                                                 │
//	│ guard   one server's state: down, starting, running, ending         │
//	│   ├── spawner  the one thread that forks, PDEATHSIG=SIGQUIT    (S4) │
//	│   ├── reaper   SIGCHLD: the postmaster, and orphans as subreaper    │
//	│   ├── fence    timerfd on CLOCK_BOOTTIME, armed with D and B   (S2) │
//	│   │            D−B SIGINT · D−B/2 SIGQUIT · D−B/4 kill-tree         │
//	│   ├── killer   kills leftover processes; reports "server down" (S1) │
//	│   ├── watchdog /dev/watchdog, if a grant asks for it           (S4) │
//	│   └── watch    pidfd of an adopted postmaster                  (S5) │
//	└───┬─────────────────────────────────────────────────────────────────┘
//	    ▼
//	postmaster ──▶ backends, workers, archive commands      (in the data directory)
//
// A grant is the agent's permission for the server to accept writes until a deadline D. B is the time budget for
// stopping the server before D. A server is armed while the keeper enforces a grant on it.
//
// The keeper knows nothing about the DCS, the network or roles. While it runs, it guarantees the following:
//
//   - If a grant is not extended, no client backend is left at its deadline. The agent, the disk and other commands
//     cannot delay that. A shutdown checkpoint and archiving may continue past the deadline.
//   - The keeper makes a server writable only when it is armed (S3). The server stays armed until it is proven dead,
//     or is disarmed for maintenance mode.
//   - "Server down" is reported once, and only when no process of the data directory is left. That includes backends
//     that outlived their postmaster and an earlier keeper. They are killed.
//   - The keeper does not exit while its PostgreSQL runs. If the keeper is killed, the kernel sends SIGQUIT to a
//     server that the keeper started, but not to one that it adopted.
//
// A keeper that is itself frozen (SIGSTOP, a suspended host) guarantees nothing, unless the grant asks for the kernel's
// watchdog. The keeper does not notice a promotion that bypasses it. Nor does it notice a process of an adopted server
// that a user has moved to another directory and orphaned.
//
// DESIGN.md gives the reasons.
package main
