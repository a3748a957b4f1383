package patronictl

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/pgregent/regent/internal/client/session"
)

func TestSQLIsReadAsEditorsSaveIt(t *testing.T) {
	const sql = "SELECT\n'é'"
	wide, err := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+sql)))
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "q.sql")
	for saved, refusal := range map[string]string{
		"\ufeffSELECT\r\n'é'": "", string(wide): "", "SELECT\n'\xe9'": "q.sql:2 is not UTF-8", "\n": "is empty",
	} {
		if err := os.WriteFile(file, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := readSQL(session.New(session.Env{}), file)
		if refusal == "" && got != sql || !strings.Contains(fmt.Sprint(err), refusal) {
			t.Errorf("%q: %q, %v", saved, got, err)
		}
	}
}
