package lost

import (
	"encoding/binary"

	"github.com/pgregent/regent/pgmgr/internal/walread"
)

// NewestDecoded is the last major version whose records decode is tested with.
const NewestDecoded = 19

// fields reads the fields of a record in turn. Beyond the end it returns zeros, and sets short.
type fields struct {
	rest  []byte
	short bool
}

func (f *fields) skip(n int) *fields {
	if n < 0 || n > len(f.rest) {
		n, f.short = len(f.rest), true
	}
	f.rest = f.rest[n:]
	return f
}

// number reads an unsigned number of 1, 2 or 4 bytes.
func (f *fields) number(size int) uint32 {
	b := f.rest
	switch {
	case f.skip(size).short:
		return 0
	case size == 1:
		return uint32(b[0])
	case size == 2:
		return uint32(binary.NativeEndian.Uint16(b))
	default:
		return binary.NativeEndian.Uint32(b)
	}
}

func (f *fields) file() file { return file{f.number(4), f.number(4), f.number(4)} }

// These are resource managers (rmgrlist.h), and their operations.
const (
	rmXLOG, opShutdown, opPageImage                = 0, 0x00, 0xB0
	rmTransaction, opCommit, opPrepare             = 1, 0x00, 0x10
	opCommitPrepared, opAbortPrepared              = 0x30, 0x40
	rmStorage, opCreate                            = 2, 0x10
	rmStandby, opRunning                           = 8, 0x10
	rmHeap2, opMultiInsert                         = 9, 0x50
	rmHeap, opInsert, opDelete, opUpdate, opInPage = 10, 0x00, 0x10, 0x20, 0x40
	rmGeneric, rmFirstCustom                       = 20, 128
)

// effectOf tells from a record's header whether it matters.
func effectOf(rm, op byte) effect {
	switch {
	case rm == rmHeap && (op == opInsert || op == opUpdate || op == opInPage), rm == rmHeap2 && op == opMultiInsert:
		return writesRows
	case rm == rmHeap && op == opDelete:
		return deletesRow
	case rm == rmTransaction && (op == opCommit || op == opCommitPrepared):
		return commits
	case rm == rmTransaction && op == opPrepare:
		return prepares
	case rm == rmTransaction && op == opAbortPrepared:
		return abortsPrepared
	case rm == rmStorage && op == opCreate:
		return createsFile
	case rm == rmStandby && op == opRunning, rm == rmXLOG && op == opShutdown:
		return tellsNextXID
	case rm == rmGeneric, rm >= rmFirstCustom, rm == rmXLOG && op == opPageImage:
		return writesPage
	}
	return noEffect
}

// decode fills r from a record of the given major version.
func (r *Record) decode(c walread.Content, version int) error {
	rm, op := c.Manager, c.Info&0xF0
	if rm == rmHeap || rm == rmHeap2 || rm == rmTransaction { // they use the top bit as a flag
		op &= 0x70
	}
	r.xid, r.effect = c.XID, effectOf(rm, op)
	if r.effect == noEffect || r.effect == prepares {
		return nil
	}
	f := fields{rest: c.Body}
	mainFork, before := r.decodeBlocks(&f, c.Length, version)
	if r.effect != writesPage && r.effect != deletesRow {
		f.skip(before)
	}
	switch {
	case r.effect == writesPage && !mainFork: // only the main fork has rows. VACUUM logs pages of the others.
		r.effect = noEffect
	case rm == rmHeap2:
		r.rows = int(f.skip(2).number(2))
	case rm == rmHeap && op == opInsert:
		r.rows, r.offset = 1, f.number(2)
	case r.effect == writesRows: // the old row's fields come first
		r.rows, r.offset = 1, f.skip(12).number(2)
	case rm == rmTransaction:
		r.decodeEnd(&f, c.Info&0x80 != 0, version)
	case rm == rmStorage:
		r.file = f.file()
		if f.number(4) != 0 { // another fork
			r.effect = noEffect
		}
	case rm == rmStandby:
		r.xid = f.skip(12).number(4)
	case r.effect == tellsNextXID && version < 19:
		r.xid = uint32(f.skip(24).long())
	case r.effect == tellsNextXID:
		r.xid = uint32(f.skip(32).long())
	}
	if f.short {
		return errFormat
	}
	return nil
}

func (f *fields) long() uint64 {
	b := f.rest
	if !f.skip(8).short {
		return binary.NativeEndian.Uint64(b)
	}
	return 0
}

// decodeBlocks reads the headers at the start of a body (xlogrecord.h), and keeps block 0. That is the block of the new row, also
// in an update. before is how much lies between the headers and the record's main data.
func (r *Record) decodeBlocks(f *fields, length, version int) (mainFork bool, before int) {
	const (
		idTopXID, idOrigin, idLongData, idShortData = 252, 253, 254, 255
		forkBits, hasImage, sameFile, hasHole       = 0x0F, 0x10, 0x80, 0x01
	)
	compressed := uint32(0x1C)
	if version < 15 {
		compressed = 0x02
	}
	for cutOff := length - len(f.rest); len(f.rest)+cutOff > before && !f.short; {
		switch id := f.number(1); id {
		case idShortData:
			f.skip(1)
			return mainFork, before
		case idLongData:
			f.skip(4)
			return mainFork, before
		case idOrigin:
			f.skip(2)
		case idTopXID:
			f.skip(4)
		default:
			flags := f.number(1)
			before += int(f.number(2))
			if flags&hasImage != 0 {
				before += int(f.number(2))
				if image := f.skip(2).number(1); image&hasHole != 0 && image&compressed != 0 {
					f.skip(2)
				}
			}
			var of file
			if flags&sameFile == 0 {
				of = f.file()
			}
			block := f.number(4)
			if id == 0 {
				r.file, r.block, mainFork = of, block, flags&forkBits == 0
			}
		}
	}
	return mainFork, before
}

// decodeEnd reads a commit or an abort (xact.h).
func (r *Record) decodeEnd(f *fields, hasParts bool, version int) {
	const (
		database, subxacts, files, invalidations, twoPhase, statistics = 1, 2, 4, 8, 16, 256
		year2000                                                       = 946684800e6
	)
	r.micros = int64(f.long()) + year2000
	if !hasParts {
		return
	}
	parts := f.number(4)
	count := func(part uint32) int {
		if parts&part == 0 {
			return 0
		}
		return int(f.number(4))
	}
	if parts&database != 0 {
		f.skip(8)
	}
	for n := count(subxacts); n > 0 && !f.short; n-- {
		r.subxacts = append(r.subxacts, f.number(4))
	}
	if parts&twoPhase == 0 {
		return
	}
	statistic := 16
	if version < 18 {
		statistic = 12
	}
	f.skip(12 * count(files))
	f.skip(statistic * count(statistics))
	f.skip(16 * count(invalidations))
	r.xid = f.number(4)
}
