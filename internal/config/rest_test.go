package config

import "testing"

// Members present the certificate of ctl. With regent.compat 3.0.4 they fall back to that of restapi, as that Patroni
// did.
func TestWhichCertificateIsShownToMembers(t *testing.T) {
	const rest = "restapi: {certfile: /rest.pem, keyfile: /rest.key, keyfile_password: r, cafile: /ca.pem}\n"
	for _, c := range []struct{ file, cert, key, password string }{
		{rest, "", "", ""},
		{rest + "regent: {compat: 3.0.4}", "/rest.pem", "/rest.key", "r"},
		{rest + "regent: {compat: 3.0.4}\nctl: {certfile: /ctl.pem}", "/ctl.pem", "", ""},
		{rest + "ctl: {certfile: /ctl.pem, keyfile: /ctl.key, keyfile_password: c}", "/ctl.pem", "/ctl.key", "c"},
	} {
		got, err := Parse("patroni.yml", []byte(c.file))
		if err != nil {
			t.Fatal(err)
		}
		ctl := got.Ctl
		if ctl.CertFile != c.cert || ctl.KeyFile != c.key || ctl.KeyFilePassword.Reveal() != c.password || ctl.CACert != "/ca.pem" {
			t.Errorf("%s: %+v", c.file, ctl)
		}
	}
}
