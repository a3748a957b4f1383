package scrub

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"sync"
	"testing"
)

func TestSecretsGoAndTheRestStays(t *testing.T) {
	for _, text := range []string{
		`{"password":"4711","a":"kept"}`, `{"password":4711,"a":"kept"}`, `{"s3":{"access-key":"4711"},"a":"kept"}`,
		`{"parameters":{"restore_command":"get -p 4711","password_encryption":"kept"}}`, `{"callbacks":{"on_start":"x 4711"},"a":"kept"}`,
		`{"pg_hba":["host kept all all ldap ldapbindpasswd=\"x 4711\""]}`, `{"pg_hba":["host kept all all radius radiussecrets=4711"]}`,
		`{"why":"kept {\"token\": \"4711\"}"}`, `{"url":"https://u:x@4711@kept/"}`,
		`kept password='x 4711'`, `AWS_SECRET_ACCESS_KEY=4711 kept`, `tool --repo1-cipher-pass 4711 kept`,
		`password='it''s 4711' kept`, `password='it\'s 4711' kept`,
		`password = x"4711 kept`, `password=x\ 4711 kept`, `password='x 4711\' kept`,
		`curl -u backup:4711 kept`, `curl --user 'backup:4711' kept`,
		`curl -H "Authorization: Bearer a.4711-b" kept`, `Authorization: Basic 4711= kept`,
		`azcopy "https://host/wal?sv=1&sig=4711%2F&se=kept"`, `https://host/kept?X-Amz-Signature=4711`,
		`err="password=\"x 4711\" kept"`, `said {"token": "x\" 4711"} kept`,
	} {
		got := new(Scrubber).Document([]byte(text))
		if strings.Contains(string(got), "4711") || !strings.Contains(string(got), "kept") || json.Valid(got) != json.Valid([]byte(text)) {
			t.Errorf("%s: %s", text, got)
		}
	}
	var s Scrubber
	s.Learn("open", `open"sesame`)
	s.Document([]byte(`{"command":"get 4711"}`))
	if got := s.Text(`the leader key is free; open\"sesame; get 4711 failed`); got != "the leader key is free; ***; *** failed" {
		t.Error(got)
	}
}

func TestAnEverydayWordIsNotGivenAwayByItsGaps(t *testing.T) {
	var s Scrubber
	s.Learn("postgres")
	const want = `{"bin_dir":"/usr/lib/postgresql/15/bin","password":"***"}` + "\n"
	if got := string(s.Document([]byte(`{"password":"postgres","bin_dir":"/usr/lib/postgresql/15/bin"}`))); got != want {
		t.Error(got)
	}
}

func TestMessagesOfOtherProgramsStayReadable(t *testing.T) {
	for _, text := range []string{
		`could not load private key file "/etc/ssl/server.key": Permission denied`, `pg_basebackup --no-password --progress`,
		`password authentication failed for user "replicator"`, `set password_encryption = md5`, `the latest attempt`,
		`sudo -u postgres psql`, `docker run -u 1000:1000`, `fetch -u https://host/wal`,
	} {
		var s Scrubber
		s.Learn("test")
		if s.Text(text) != text {
			t.Errorf("%s became %s", text, s.Text(text))
		}
	}
}

func TestPostgreSQLsQuotesAreHiddenUnlearned(t *testing.T) {
	for _, text := range []string{
		"LOG:  authentication option not in name=value format: 4711 | 2026-01-01 CONTEXT:  kept",
		`LOG:  unrecognized authentication option name: "4711" | FATAL:  kept`,
		"DETAIL:  The failed archive command was: gzip | put 4711\nkept",
	} {
		if got := Words(text); strings.Contains(got, "4711") || !strings.Contains(got, "kept") || Words(got) != got {
			t.Errorf("%s: %s", text, got)
		}
	}
}

func TestSettingsTeachTheirSecretsAndNothingElse(t *testing.T) {
	var s Scrubber
	s.Study([]byte(
		`{"pgpass":"/run/pgpass","password":47114711,"pg_hba":["host all all all ldap ldapbindpasswd= first"],"url":"s3://me:second@x",
		"archive_command":"/bin/put --key-file=/etc/key --token='th ird' AKIA0123456789ABCDEF %p","restore_command":"exit 1"}`))
	s.StudyEnvironment([]string{"PWD=/run", "PGPASSFILE=/run/pgpass", "AWS_SECRET_ACCESS_KEY=/fourth"})
	const kept = " /run/pgpass /bin/put /etc/key exit 1"
	if got := s.Text("47114711 first second th ird AKIA0123456789ABCDEF /fourth" + kept); got != "*** *** *** *** *** ***"+kept {
		t.Error(got)
	}
}

func TestAnAnswerKeepsWhatProgramsDecideBy(t *testing.T) {
	var s Scrubber
	s.Learn("node-one", "running", "50331648", "sesame")
	s.Keep("node-one")
	const answer = `{"name": "node-one", "state": "running", "xlog": {"location": 50331648}, "lag": {"token": 1}, "tags": {"why": "sesame"}, ` +
		`"view": {"config": {"raw": {"ttl": 30, "password": %s, "archive_command": "%s", "x": ["kept"]}}, "leader": "node-one"}, ` +
		`"bootstrap_config": "{\"password\":\"%s\"}", "changes": {"/rejoin/why": "node-one: %s"}, "problems": ["%s", "kept"]}`
	got := s.Answer(fmt.Appendf(nil, answer, "-47.11", "put x", "inner", "sesame", "inner"))
	if want := fmt.Sprintf(answer, `"***"`, "***", "***", "***", "***"); string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestMessagesAreCleanedInACopy(t *testing.T) {
	type part struct {
		Name    string          `json:"name"`
		Why     string          `json:"why,omitempty"`
		Pending json.RawMessage `json:"pending_reason"`
		Raw     json.RawMessage `json:"raw"`
	}
	type whole struct {
		One  *part
		Many []part
	}
	var s Scrubber
	s.Learn("sesame")
	raw := json.RawMessage(`{"a.password":{"new_value":"sesame"}}`)
	dirty, clean := part{"sesame", "bad sesame", raw, raw}, part{
		"sesame", "bad ***", json.RawMessage(`{"a.password":{"new_value":"***"}}`), raw,
	}
	given := whole{&dirty, []part{dirty}}
	if got := Messages[any](&s, given); !reflect.DeepEqual(got, whole{&clean, []part{clean}}) {
		t.Errorf("%+v", got)
	}
	if dirty.Why != "bad sesame" || given.Many[0].Why != "bad sesame" {
		t.Error("the original was changed")
	}
	if err := s.Error(fmt.Errorf("sesame: %w", io.EOF)); err.Error() != "***: EOF" || !errors.Is(err, io.EOF) {
		t.Error(err)
	}
}

func TestSecretsAreLearnedWhileOthersAreHidden(t *testing.T) {
	var s Scrubber
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			secret := fmt.Sprint("sesame", i)
			s.Keep(fmt.Sprint("pg", i))
			s.Study(fmt.Appendf(nil, `{"password":%q}`, secret))
			if got := s.Answer(fmt.Appendf(nil, `{"why":%q}`, secret)); string(got) != `{"why":"***"}` {
				t.Errorf("%s", got)
			}
		})
	}
	all.Wait()
}

func FuzzAnAnswerStaysJSON(f *testing.F) {
	f.Add([]byte(`{"raw":{"password":[1e3,{"a":"b\\"}],"c":"{}"},"why":"password=\"x"}`))
	f.Add([]byte(` "why" `))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if got := new(Scrubber).Answer(raw); json.Valid(raw) && !json.Valid(got) {
			t.Errorf("%s became %s", raw, got)
		}
	})
}

// FuzzText: a learned secret is gone wherever it stands, and a text grows by little.
func FuzzText(f *testing.F) {
	f.Add(`x --token "a b" password='`, ` s3://me:pw@host "secret": 12`)
	f.Add("not in name=value format: ", " | FATAL: x")
	f.Fuzz(func(t *testing.T, before, after string) {
		const secret = "Zq7\"learned\\"
		var s Scrubber
		s.Learn(secret)
		s.Study([]byte(after))
		text := before + secret + after
		if got := s.Text(text); strings.Contains(got, secret) || len(got) > 4*len(text) {
			t.Errorf("%q became %q", text, got)
		}
		raw, _ := json.Marshal(map[string]any{"why": text, "config": map[string]string{before: text}}) // strings always have an encoding
		for _, got := range [][]byte{s.Answer(raw), s.Document(raw)} {
			if !json.Valid(got) || bytes.Contains(got, []byte(`Zq7\"learned\\`)) && !strings.Contains(before, secret) {
				t.Errorf("%s became %s", raw, got)
			}
		}
	})
}
