package api

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/tlsconf/tlstest"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/config"
)

func TestAClientLearnsTheCauseOfATLSError(t *testing.T) {
	ours, foreign := tlstest.New(t), tlstest.New(t)
	ours.Issue("good", time.Hour)
	ours.Issue("expired", -time.Hour)
	foreign.Issue("good", time.Hour)
	ca, good := ours.Path("ca.pem"), ours.Path("good")
	plain, open, strict := config.REST{}, config.REST{CertFile: good}, config.REST{CertFile: good, CAFile: ca, VerifyClient: "required"}
	trusting := config.Ctl{CACert: ca}
	for _, c := range []struct {
		server            config.REST
		client            config.Ctl
		at, cause, remedy string
	}{
		{open, config.Ctl{CACert: foreign.Path("ca.pem")}, "https://127.0.0.1", `authority "authority", which is not trusted`, "ctl.cacert"},
		{open, config.Ctl{}, "https://127.0.0.1", "trust", "ctl.cacert"},
		{open, trusting, "https://localhost", "is for 127.0.0.1, and it was asked at localhost", "restapi.connect_address"},
		{config.REST{CertFile: ours.Path("expired")}, trusting, "https://127.0.0.1", `"expired" expired at`,
			"--renew` and `regent join`; with hand-written files, renew its restapi.certfile"},
		{strict, trusting, "https://127.0.0.1", "requires a client certificate", "ctl.certfile"},
		{strict, config.Ctl{CACert: ca, CertFile: foreign.Path("good")}, "https://127.0.0.1", "doesn't accept the client", "restapi.cafile"},
		{strict, config.Ctl{CACert: ca, CertFile: ours.Path("expired")}, "https://127.0.0.1", "has expired", "renew ctl.certfile"},
		{open, trusting, "http://127.0.0.1", "speaks https", "regent.pgbouncer.members"},
		{plain, trusting, "https://127.0.0.1", "speaks http,", "restapi.certfile"},
	} {
		w := newWorld(t)
		c.server.Listen = w.opt.Settings.Listen
		w.opt.Settings = c.server
		w.run()
		client, err := restclient.New(c.client)
		if err != nil {
			t.Fatal(err)
		}
		_, port, _ := strings.Cut(w.server.Addr().String(), ":")
		for range 20 { // an alert races with the request that the client is still sending
			resp, err := client.Post(c.at+":"+port+"/reload", "application/json", strings.NewReader("{}"))
			if err == nil {
				_ = resp.Body.Close()
			}
			e, is := errors.AsType[*restclient.TLSError](err)
			if !is || !strings.Contains(e.Cause, c.cause) || !strings.Contains(e.Remedy, c.remedy) {
				t.Fatalf("%v\nwant %q and %q", err, c.cause, c.remedy)
			}
		}
	}
}
