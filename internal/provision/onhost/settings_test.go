package onhost

import (
	"context"
	"fmt"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestAFailedQueryDoesNotMeanThatTheServerIsDown(t *testing.T) {
	for cause, want := range map[error]bool{
		syscall.ENOENT: false, syscall.ECONNREFUSED: false, &pgconn.PgError{Code: "57P03"}: false,
		&pgconn.PgError{Code: "53300"}: true, &pgconn.PgError{Code: "28P01"}: true, context.DeadlineExceeded: true,
	} {
		if got := runs(fmt.Errorf("ask: %w", cause)); got != want {
			t.Errorf("%v: it runs: %t", cause, got)
		}
	}
}
