// Package workload has the clients that load a sandbox's cluster. A Writer inserts a row every few milliseconds and
// records which rows were acknowledged. A Watcher polls every member's role at least a hundred times a second. Package
// history holds their observations, and package judge checks them.
//
// Both are ordinary clients. They know only connection strings and nothing about agents, stores or files, so the
// product cannot influence what they see.
package workload
