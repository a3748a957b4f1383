package pgdata

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"slices"

	"github.com/pgregent/regent/events"
)

// ControlFile is the content of pg_control. During an upgrade a standby parses its old file with this type, because it
// has only the new version's pg_controldata by then.
type ControlFile struct {
	Content []byte
	// SumAt is where the checksum is, which ends the fields.
	SumAt int
	// MinRecoveryAt is where the minimum recovery point is. Its timeline follows.
	MinRecoveryAt int
}

// These fields are at the same place in all versions.
const (
	ControlStateAt      = 16
	controlCheckpointAt = 32
	controlTimelineAt   = 48

	codeShutDownInRecovery = 2
)

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// ReadControlFile reads the pg_control of a major version, and verifies its checksum.
func ReadControlFile(path string, major int) (ControlFile, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return ControlFile{}, err
	}
	f := ControlFile{Content: b, MinRecoveryAt: 136}
	if major >= 19 {
		f.MinRecoveryAt = 144
	}
	// PostgreSQL keeps the fields within one disk sector.
	for f.SumAt = 256; f.SumAt+4 <= min(len(b), 512); f.SumAt += 4 {
		if binary.NativeEndian.Uint32(b[f.SumAt:]) == checksum(b[:f.SumAt]) {
			return f, nil
		}
	}
	return ControlFile{}, fmt.Errorf("%s: %w", path, ErrTornControl)
}

// System is the system identifier.
func (f ControlFile) System() events.SystemID {
	return events.SystemID(fmt.Sprint(binary.NativeEndian.Uint64(f.Content)))
}

// ShutDownInRecovery reports whether the server was shut down cleanly as a standby.
func (f ControlFile) ShutDownInRecovery() bool {
	return binary.NativeEndian.Uint32(f.Content[ControlStateAt:]) == codeShutDownInRecovery
}

// Checkpoint is where the last checkpoint's record begins.
func (f ControlFile) Checkpoint() (events.LSN, events.Timeline) {
	return f.lsn(controlCheckpointAt), f.timeline(controlTimelineAt)
}

// MinRecovery is the minimum recovery point.
func (f ControlFile) MinRecovery() (events.LSN, events.Timeline) {
	return f.lsn(f.MinRecoveryAt), f.timeline(f.MinRecoveryAt + 8)
}

func (f ControlFile) lsn(at int) events.LSN {
	return events.LSN(binary.NativeEndian.Uint64(f.Content[at:]))
}

func (f ControlFile) timeline(at int) events.Timeline {
	return events.Timeline(binary.NativeEndian.Uint32(f.Content[at:]))
}

// Format returns a hash of the last fields, which include the data checksum version. They are the same in all copies of
// a cluster, unless pg_checksums was run on some.
func (f ControlFile) Format() string {
	return fmt.Sprintf("%x", sha256.Sum256(f.Content[f.SumAt-44:f.SumAt]))
}

// AsStandby converts a stopped primary's file into what PostgreSQL would write if it were started as a standby and
// stopped again.
func (f ControlFile) AsStandby() []byte {
	b := slices.Clone(f.Content)
	binary.NativeEndian.PutUint32(b[ControlStateAt:], codeShutDownInRecovery)
	binary.NativeEndian.PutUint64(b[f.MinRecoveryAt:], uint64(f.lsn(controlCheckpointAt)))
	binary.NativeEndian.PutUint32(b[f.MinRecoveryAt+8:], uint32(f.timeline(controlTimelineAt)))
	binary.NativeEndian.PutUint32(b[f.SumAt:], checksum(b[:f.SumAt]))
	return b
}
