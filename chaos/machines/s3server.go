package machines

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// Every server has this bucket and this login. Clients must use path-style URLs.
const (
	S3Bucket = "backups"
	S3Region = "us-east-1"
	S3Key    = "test-access-key"
	S3Secret = "test-secret-key"
)

const version = "4.18" // also in scripts/s3-server.sh

// parts are those of SeaweedFS. Each has two ports.
var parts = []string{"s3", "master", "volume", "filer"}

// S3 is SeaweedFS with TLS, for tests of backups. Only its S3 gateway listens on the
// given address. Its other parts listen on loopback, and its telemetry is off.
//
// It is a running server.
type S3 struct {
	// Host is an IP address.
	Host string
	Port int
	// Authority is the certificate that clients must trust, in PEM.
	Authority string
}

// StartS3 starts a server on 127.0.0.1, which ends with the test.
func StartS3(t testing.TB) *S3 {
	t.Helper()
	return StartS3At(t, "127.0.0.1", nil)
}

// StartS3At is Start for a network namespace that this process reaches at the address, and in which launch starts a command.
func StartS3At(t testing.TB, address string, launch func(*exec.Cmd) error) *S3 {
	t.Helper()
	program, dir := findS3(t), t.TempDir()
	s := &S3{Host: address}
	var ports [8]int
	for i := range ports {
		port, err := procs.TakePort(11000, 31999)
		must(t, err)
		t.Cleanup(func() { _ = port.Release() }) // the end of the process releases it too
		ports[i] = port.Number
	}
	shell := func(ctx context.Context, script string) (string, error) {
		out, err := exec.CommandContext(ctx, "bash", "-ec", script).CombinedOutput()
		return string(out), err
	}
	_, err := shell(t.Context(), s.prepare(t, program, dir, ports))
	must(t, err)
	process := &procs.Server{Log: filepath.Join(dir, "log")}
	must(t, process.Start(exec.Command("sh", filepath.Join(dir, "run")), launch))
	t.Cleanup(func() {
		must(t, process.Kill())
		for i, part := range parts { // no option moves these
			_ = os.Remove(fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%d.sock", part, ports[2*i+1]))
		}
	})
	s.makeBucket(t, dir, shell)
	return s
}

// StartS3On starts a server on a simulated host, at its address and the port 443. It ends with that host.
func StartS3On(t testing.TB, m *Machine) *S3 {
	t.Helper()
	const dir, program = "/srv/s3", "/usr/local/bin/weed"
	must(t, m.Copy(t.Context(), findS3(t), program))
	s := &S3{Host: m.Address}
	script := s.prepare(t, program, dir, [8]int{443, 9001, 9002, 9003, 9004, 9005, 9006, 9007})
	script += "chmod +x " + program + "\nsystemd-run --unit s3 sh -c 'exec sh " + dir + "/run >" + dir + "/log 2>&1'"
	if out, err := m.Run(t.Context(), script); err != nil {
		t.Fatalf("start the S3 server: %v\n%s", err, out)
	}
	s.makeBucket(t, dir, m.Run)
	return s
}

// prepare returns a script that writes the server's files into dir, with the script run that starts it.
func (s *S3) prepare(t testing.TB, program, dir string, ports [8]int) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: s.Host}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		DNSNames:    []string{s.Host}, // older versions of pgBackRest look for an address here
		IPAddresses: []net.IP{net.ParseIP(s.Host)}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(t, err)
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	s.Port, s.Authority = ports[0], string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}))
	run := fmt.Sprintf("cd '%s'\nHOME=$PWD exec '%s' -logtostderr server -dir=data -ip=127.0.0.1 -ip.bind=127.0.0.1 "+
		"-master.telemetry=false -master.peers=none "+
		"-master.volumeSizeLimitMB=1024 -volume.max=16 -volume.minFreeSpace=0 -filer.localSocket=filer.sock -s3.localSocket=s3.sock "+
		"-s3 -s3.ip.bind=%s -s3.port.iceberg=0 -s3.config=logins.json -s3.cert.file=cert.pem -s3.key.file=key.pem", dir, program, s.Host)
	for i, part := range parts {
		run += fmt.Sprintf(" -%[1]s.port=%[2]d -%[1]s.port.grpc=%[3]d", part, ports[2*i], ports[2*i+1])
	}
	script := fmt.Sprintf("mkdir -p '%[1]s/data'\ncd '%[1]s'\n", dir)
	for name, text := range map[string]string{
		"run": run, "cert.pem": s.Authority, "key.pem": string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})),
		"logins.json": fmt.Sprintf(`{"identities": [{"name": "test", "credentials": [{"accessKey": %q, "secretKey": %q}], `+
			`"actions": ["Admin", "Read", "List", "Tagging", "Write"]}]}`, S3Key, S3Secret),
	} {
		script += fmt.Sprintf("cat > %s <<'EOF'\n%s\nEOF\n", name, text)
	}
	return script
}

// makeBucket returns when the bucket exists, and has taken an object.
func (s *S3) makeBucket(t testing.TB, dir string, shell func(context.Context, string) (string, error)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	script := fmt.Sprintf(`s3() { curl -sSf -m 20 --noproxy '*' --cacert '%s/cert.pem' --aws-sigv4 aws:amz:%s:s3 -u %s:%s `+
		`-H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$@"; }
bucket=https://%s/%s
s3 -I $bucket || s3 -X PUT $bucket
s3 -X PUT -H 'Content-Type: text/plain' -d probe $bucket/probe
s3 -X DELETE $bucket/probe`, dir, S3Region, S3Key, S3Secret, net.JoinHostPort(s.Host, strconv.Itoa(s.Port)), S3Bucket)
	for {
		out, err := shell(ctx, script)
		if err == nil {
			return
		}
		if procs.Pause(ctx, 300*time.Millisecond) != nil {
			log, _ := shell(t.Context(), "tail -n 30 '"+dir+"/log'") // the error is about the same file
			t.Fatalf("the S3 server does not work: %v\n%s\n%s", err, out, log)
		}
	}
}

// findS3 returns the binary that REGENT_S3 names, or else that of scripts/s3-server.sh. Without one it skips the test, or
// fails it if CI is set.
func findS3(t testing.TB) string {
	t.Helper()
	own, _ := os.UserCacheDir() // without one nothing is found there
	cached := "/regent/seaweedfs-" + version + "/weed"
	for _, path := range []string{os.Getenv("REGENT_S3"), "/var/cache" + cached, own + cached} {
		if _, err := exec.LookPath(path); err == nil {
			return path
		}
	}
	err := errors.New("no S3 server: scripts/s3-server.sh gets SeaweedFS, or set REGENT_S3 to its binary")
	if os.Getenv("CI") != "" {
		t.Fatal(err)
	}
	t.Skip(err)
	return ""
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
