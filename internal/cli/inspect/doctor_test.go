package inspect

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/health/doctor"
)

func TestTheHelpNamesEveryCheck(t *testing.T) {
	for _, name := range doctor.Checks() {
		if !strings.Contains(doctorHelp, "\n* "+name+": ") {
			t.Errorf("%s is missing", name)
		}
	}
}
