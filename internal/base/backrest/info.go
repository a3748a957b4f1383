package backrest

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strings"
)

// Stanza is one item of the list that `pgbackrest info --output=json` prints.
type Stanza struct {
	Name   string
	Status Status
	Repo   []struct{ Status Status }
	// DB has the systems that the stanza was for, in each repository, oldest first. Backup is in that order too.
	DB      []System
	Backup  []Backup
	Archive []struct {
		Database Database
		Max      string
	}
}

// System is the data that a stanza is or was for.
type System struct {
	Database
	Version string
	System  json.Number `json:"system-id"`
}

// Status has the code 0 if all is well.
type Status struct {
	Code    int
	Message string
}

// ParseInfo reads that list. pgBackRest quotes a file that it can't decrypt without escaping its control characters.
func ParseInfo(text []byte) (stanzas []Stanza, err error) {
	err = json.Unmarshal(bytes.Map(func(r rune) rune { return max(r, ' ') }, text), &stanzas)
	return stanzas, err
}

// ErrCipher means that a repository's files are no text when they are decrypted.
var ErrCipher = errors.New("its files cannot be decrypted, or are damaged: the key may be wrong, or only one side may use encryption")

// Unreadable returns nil if every repository has answered, even if it has nothing.
func (s Stanza) Unreadable() error {
	const missingPath, noBackup, missingData, differs = 1, 2, 3, 4
	for _, repo := range s.Repo {
		if strings.Contains(repo.Status.Message, "CryptoError") || strings.Contains(repo.Status.Message, "FormatError") {
			return ErrCipher // the message quotes the garbage
		}
		if !slices.Contains([]int{0, missingPath, noBackup, missingData}, repo.Status.Code) {
			return errors.New(repo.Status.Message)
		}
	}
	if !slices.Contains([]int{0, missingPath, noBackup, missingData, differs}, s.Status.Code) {
		return errors.New(s.Status.Message)
	}
	return nil
}

// Database identifies an item of Stanza.DB.
type Database struct {
	ID   int
	Repo int `json:"repo-key"`
}

// Backup is one backup. Tablespace and ErrorList are reported only if the backup is requested by its label.
type Backup struct {
	Label, Type string
	Annotation  map[string]string
	Database    Database
	Backrest    struct{ Version string }
	Info        struct {
		Size, Delta int64
		Repository  struct{ Delta int64 }
	}
	// Error is set if files have damaged pages, also ones that an earlier backup has copied.
	Error      bool
	ErrorList  []string `json:"error-list"`
	Timestamp  struct{ Start, Stop int64 }
	LSN        struct{ Stop string }
	Archive    struct{ Start, Stop string }
	Tablespace []struct {
		OID               int64
		Name, Destination string
	}
}
