package backrest

import "encoding/json"

// Stanza is one item of the list that `pgbackrest info --output=json` prints.
type Stanza struct {
	Name   string
	Status Status
	Repo   []struct{ Status Status }
	// DB has the systems that the stanza was for, in each repository, oldest first. Backup is in that order too.
	DB []struct {
		Database
		Version string
		System  json.Number `json:"system-id"`
	}
	Backup  []Backup
	Archive []struct {
		Database Database
		Max      string
	}
}

// Status has the code 0 if all is well.
type Status struct {
	Code    int
	Message string
}

// Database identifies an item of Stanza.DB.
type Database struct {
	ID   int
	Repo int `json:"repo-key"`
}

// Backup is one backup. Tablespace is reported only if the backup is requested by its label.
type Backup struct {
	Label, Type string
	Database    Database
	Info        struct{ Size int64 }
	Timestamp   struct{ Stop int64 }
	LSN         struct{ Stop string }
	Archive     struct{ Stop string }
	Tablespace  []struct {
		OID               int64
		Name, Destination string
	}
}
