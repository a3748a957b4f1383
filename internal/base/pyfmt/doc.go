// Package pyfmt prints JSON values the way patronictl does, because scripts read its
// output: as Python's print shows them, or as PyYAML's safe dumper writes them (block or
// flow style, sorted keys, 200 columns). It also reads and writes the times of schedules.
//
// Nothing here reads YAML, and nothing is made for speed.
package pyfmt
