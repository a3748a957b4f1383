package onmember_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/cli"
	"github.com/pgregent/regent/internal/client/session"
)

// TestMain is Regent on all hosts, if a test has started it. On a member, the commands only show what they have got.
func TestMain(m *testing.M) {
	if os.Getenv("AS_REGENT") == "" {
		m.Run()
		return
	}
	env := cli.ProcessEnv("9", os.Stdin, os.Stdout, os.Stderr)
	env.MemberFile = os.Getenv("DIR") + "/" + os.Getenv("HOST") + ".yml"
	a := session.New(env)
	root := cli.Root(a)
	for _, cmd := range root.Commands() {
		if os.Getenv("HOST") != "" && !cmd.Hidden {
			cmd.RunE = show
		}
	}
	os.Exit(cli.Execute(context.Background(), a, root, os.Args[1:]))
}

func show(*cobra.Command, []string) error {
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt)
	fmt.Fprintf(os.Stderr, "%s %q %s\n", os.Getenv("HOST"), os.Args[1:], os.Getenv("PGPASSWORD"))
	for _, arg := range os.Args {
		if _, n, is := strings.Cut(arg, "/dev/fd/"); is {
			text, _ := os.ReadFile("/dev/fd/" + n)
			os.Stdout.Write(text)
		}
	}
	switch os.Args[len(os.Args)-1] {
	case "fail":
		return &session.ExitError{Code: 255}
	case "zone":
		fmt.Println(time.Unix(1_800_000_000, 0).Format("-07"), time.Unix(1_815_000_000, 0).Format("-07"), os.Getenv("TZ")+".")
	case "wait":
		fmt.Println("waiting")
		<-interrupted
		return errors.Join(os.WriteFile(os.Getenv("DIR")+"/interrupted", nil, 0o600), errors.New("interrupted"))
	}
	_, err := io.Copy(os.Stdout, os.Stdin)
	return err
}

const ssh = `#!/bin/sh
[ $1 = -G ] && exit
echo "$*" >> $DIR/logins
for word; do host=$last last=$word; done
case " $DOWN " in *" $host "*) echo No route to host >&2; exit 255;; esac
[ "$SILENT" = $host ] && exec sleep 50
cd /; echo Welcome
exec env -i AS_REGENT=yes PATH=$PATH DIR=$DIR HOST=$host GORACE=$GORACE sh -c "$last"`

const layOut = `mkdir bin shop; ln -s "$SELF" bin/regent; echo "$SSH" > bin/ssh; printf '#!/bin/sh\necho 0' > bin/id; chmod +x bin/ssh bin/id
for host in db1 db2 alias3; do echo 'scope: shop' > $host.yml; done
cat > shop/cluster.yml <<END
name: shop
id: X
ssh_user: ops
misspelt: yes
hosts: [{name: w, address: w, witness: yes}, {name: pg1, address: db1}, {name: pg2, address: db2}, {name: pg3, address: db3, ssh: alias3}]
END
`

func TestCommandsRunOnAMember(t *testing.T) {
	const waits = `yes | regent psql wait > out & until grep -qs waiting out; do sleep 0.02; done; `
	self, _ := os.Executable()
	for _, c := range [][2]string{
		{`regent list; cat logins`, "db1 [\"list\"] \n-T -o RemoteCommand=none"},
		{`regent list shop/ -e; cat logins`, `["list" "shop" "-e"]`},
		{`cd shop; regent -k history`, `db1 ["-k" "history"]`},
		{`mv shop other; regent list shop`, `db1 ["list" "shop"]`},
		{`regent why`, "On pg1:\ndb1"},
		{`regent --on pg3 doctor; regent --on=pg2 why`, "alias3 [\"doctor\"] \ndb2 [\"why\"]"},
		{`regent --on w why`, `has no member "w", only: pg1, pg2, pg3`},
		{`regent --on pg1 fsm table`, "--on is for a command that asks a cluster"},
		{`cp -r shop b; regent why`, "several plans here (b, shop)"},
		{`regent list shop other`, "one cluster at a time"},
		{`regent list other`, "Can not find suitable configuration"},
		{`regent list -c db1.yml`, "Can not find suitable configuration"},
		{`cp db1.yml .yml; regent list`, "Can not find suitable configuration"},
		{`sed -i 's/db1/"-oProxyCommand=x"/' shop/cluster.yml; regent list`, `invalid address or ssh for "pg1"`},

		{`DOWN=db1 regent list`, `db2 ["list"]`},
		{`SILENT=db1 regent list`, `db2 ["list"]`},
		{`rm db1.yml; DOWN=db2 regent list`, `alias3 ["list"]`},
		{`rm db1.yml; DOWN='db2 alias3' regent list`, "pg1 is not a member of shop\npg2 cannot be reached: No route to host\npg3 cannot"},
		{`regent psql fail; echo $? $(wc -l < logins)`, "255 1"},

		{`regent psql -c "a 'b' \$c;` + "\\`" + `" '' '*'`, `["psql" "-c" "a 'b' $c;` + "`" + `" "" "*"]`},
		{`head -c 9000000 /dev/urandom > in; regent psql < in | { sleep 0.5; cmp - in; } && echo same`, "same"},
		{`echo kept | { regent list; regent psql -c x; regent switchover --force; echo ---; cat; }`, "---\nkept"},
		{`echo rows | regent psql -c 'COPY t FROM STDIN'`, "rows"},
		{`echo one > 1; echo two > 2; regent psql -Atf1 -c -f --fi 2 2> err; cat err`,
			"one\ntwo\n" + `db1 ["psql" "-Atf/dev/fd/3" "-c" "-f" "--fi" "/dev/fd/4"]`},
		{`echo 'ttl: 9' > 1; echo y | regent edit-config --apply 1`, "ttl: 9\ny"},
		{`regent query -f missing`, "open missing: no such file"},
		{`regent query -f shop`, "is a directory"},
		{`regent psql -o out`, "psql's -o names a file on this computer"},
		{`regent incident -o out`, "--output names a file on this computer"},
		{`regent restore --into copy`, "give its whole path"},
		{`{ TZ=America/New_York regent psql zone; TZ= regent psql zone; } 2> err`, "-05 -04 .\n+00 +00 ."},

		{`PGPASSWORD=hush regent import postgresql://a@b/c; grep -c hush logins`, "hush\n0"},
		{`echo 'b:*:c:a:hush' > .pgpass; chmod 600 .pgpass; regent import postgresql://a@b/c`, "hush"},
		{`regent import postgresql://a:hush@b/c; test -e logins || echo no login`, "it is asked for.\nno login"},

		{waits + `kill -INT $!; wait $!; echo $?`, "Error: interrupted\n1"},
		{waits + `kill -KILL $!; until [ -e interrupted ]; do sleep 0.02; done; wc -l < logins`, "1"},
	} {
		t.Run(c[0], func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
			defer cancel()
			dir, _ := os.MkdirTemp("", "") // t.TempDir has the signs of the test's name
			defer os.RemoveAll(dir)
			cmd := exec.CommandContext(ctx, "sh", "-c", layOut+c[0])
			cmd.Dir, cmd.WaitDelay = dir, time.Second
			cmd.Env = []string{"PATH=" + dir + "/bin:/usr/bin:/bin", "DIR=" + dir, "HOME=" + dir, "SELF=" + self, "SSH=" + ssh,
				"AS_REGENT=yes", "GORACE=atexit_sleep_ms=0"}
			if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), c[1]) || ctx.Err() != nil {
				t.Errorf("want %q, got %q", c[1], out)
			}
		})
	}
}
