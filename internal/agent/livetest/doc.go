// Package livetest runs agents on databases that behave like large and busy ones: slow checkpoints and recovery,
// standbys that lag or serve long queries, volumes that hang. It holds tests only.
//
// The tests assert what happens, not how fast. The production profile's benchmark measures the outages.
package livetest
