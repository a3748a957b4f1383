package remote

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// greets is a Regent that starts fast.
var greets = fmt.Sprintf(`if [ $1 = --version ]; then echo regent version 9; else echo %s%d; read -r line; fi`, greeting, protocol)

// asks is a question of ssh. It notes those that have reached the terminal, and fails if another is there.
const asks = `if [ "$SSH_ASKPASS_REQUIRE" = force ]; then echo >> $DIR/given-up; "$SSH_ASKPASS" "Password: "; echo >> $DIR/empty; exit 255; fi
mkdir $DIR/terminal || exit 255; echo >> $DIR/asked; sleep 0.02; rmdir $DIR/terminal`

// onTerminal dials many hosts at once, and returns a function that counts a file's lines.
func onTerminal(t *testing.T, hosts int, ssh string) (lines func(name string) int) {
	t.Helper()
	d, dir := host(t, map[string]string{"ssh": ssh, "regent": greets})
	d.Askpass, _ = os.Executable()
	dialAll(t, d, hosts)
	return func(name string) int {
		text, _ := os.ReadFile(dir + "/" + name)
		return strings.Count(string(text), "\n")
	}
}

func dialAll(t *testing.T, d *Dialer, hosts int) {
	var all sync.WaitGroup
	for i := range hosts {
		all.Go(func() {
			if c, err := d.Dial(t.Context(), fmt.Sprint("app", i), ""); err != nil {
				t.Error(err)
			} else {
				c.Close()
			}
		})
	}
	all.Wait()
}

func TestLoginsWithoutAQuestionAreParallel(t *testing.T) {
	begun := time.Now()
	onTerminal(t, 103, fakeSSH("", "sleep 0.3"))
	t.Log(time.Since(begun))
	if time.Since(begun) > 15*time.Second { // one after the other takes twice that
		t.Error("too slow")
	}
}

func TestAJumpHostGetsFewLoginsAtOnce(t *testing.T) {
	const login = `touch $DIR/in.$host; if [ $(ls $DIR/in.* 2>&1 | wc -l) -gt 10 ]; then exit 255; fi; sleep 0.1; rm $DIR/in.$host`
	onTerminal(t, 40, fakeSSH("proxyjump ops@jump", login))
}

func TestQuestionsComeOneAtATime(t *testing.T) {
	for _, c := range []struct {
		configuration, login string
		asked, mostGivenUp   int
	}{
		{"", asks, 20, 21},
		{"", "case $host in app3|app7|app9) " + asks + ";; esac", 3, 4},
		{"", "if [ ! -e $DIR/asked ]; then " + asks + "; fi", 1, 20},
		{"proxyjump jump", asks, 20, 7},
		{"proxyjump jump", "if [ ! -e $DIR/asked ]; then " + asks + "; fi", 1, 1},
		{"proxycommand tunnel", `if [ "$SSH_ASKPASS_REQUIRE" = force ]; then exit 255; fi; ` + asks, 20, 0},
	} {
		lines := onTerminal(t, 20, fakeSSH(c.configuration, c.login))
		if lines("asked") != c.asked || lines("given-up") > c.mostGivenUp || lines("empty") > 0 {
			t.Errorf("%+v: %d asked, %d given up, %d empty passwords", c, lines("asked"), lines("given-up"), lines("empty"))
		}
	}
}

func TestOnlyADirectLoginWithoutATimeoutGetsOne(t *testing.T) {
	for configuration, want := range map[string]bool{
		"connecttimeout none": true, "connecttimeout 90": false, "proxyjump jump": false, "proxycommand nc %h %p": false,
	} {
		d, _ := host(t, map[string]string{"ssh": fakeSSH(configuration, "")})
		if args := d.newLogin(t.Context(), "pg1", "", Command).command(ask).Args; slices.Contains(args, "ConnectTimeout=15") != want {
			t.Error(configuration, args)
		}
	}
}

func TestAWrongPasswordForSudoReachesOneHost(t *testing.T) {
	sudo := strings.Replace(asksForPassword, "do :;", "do echo >> $DIR/wrong;", 1)
	d, dir := host(t, map[string]string{"id": "echo 1000", "sudo": sudo, "regent": greets})
	var asked atomic.Int32
	d.AskSecret = func(context.Context, string) (string, error) {
		if asked.Add(1) == 1 {
			return "wrong", nil
		}
		return "right", nil
	}
	dialAll(t, d, 20)
	if wrong, _ := os.ReadFile(dir + "/wrong"); len(wrong) != 1 || asked.Load() != 2 {
		t.Errorf("%d wrong passwords, %d questions", len(wrong), asked.Load())
	}
}
