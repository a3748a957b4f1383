// Package pyfmt prints JSON values the way patronictl does, because scripts read its
// output: as Python's print shows them, or as YAML that has PyYAML's layout and means the
// same to it. It also reads and writes the times of schedules.
//
// Nothing here reads YAML, and nothing is made for speed.
package pyfmt
