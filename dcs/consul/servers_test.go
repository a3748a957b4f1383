package consul

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestAnUnhealthyServerIsReported(t *testing.T) {
	consul := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprint(w, `{"Servers": [{"Name": "c0", "Healthy": true}, {"Name": "c1", "SerfStatus": "failed"}]}`)
	}))
	defer consul.Close()
	servers, err := opened(t, Config{Host: consul.Listener.Addr().String()}).Servers(t.Context())
	if err != nil || len(servers) != 2 || servers[0].Down != "" || servers[1].Down != "Consul finds it unhealthy (failed)" {
		t.Errorf("%+v, %v", servers, err)
	}
}

func TestAnAgentThatLeavesOnAStopIsRecognized(t *testing.T) {
	for settings, want := range map[string]bool{
		`"LeaveOnTerm": true, "SkipLeaveOnInt": true`: true, `"LeaveOnTerm": false, "SkipLeaveOnInt": false`: true,
		`"LeaveOnTerm": false, "SkipLeaveOnInt": true`: false,
	} {
		consul := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"DebugConfig": {`+settings+`}}`)
		}))
		if got, err := opened(t, Config{Host: consul.Listener.Addr().String()}).LeavesOnStop(t.Context()); err != nil || got != want {
			t.Errorf("%s: %t, %v", settings, got, err)
		}
		consul.Close()
	}
}

// A client agent shows timings too, but they are not those of the servers.
func TestOnlyAServerTellsItsElectionTimeout(t *testing.T) {
	for settings, want := range map[string]time.Duration{
		`"ServerMode": true, "ConsulRaftElectionTimeout": "5s"`:  5 * time.Second,
		`"ServerMode": false, "ConsulRaftElectionTimeout": "1s"`: 0,
		`"ServerMode": true`: 0,
	} {
		consul := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"DebugConfig": {`+settings+`}}`)
		}))
		got, err := opened(t, Config{Host: consul.Listener.Addr().String()}).ElectionTimeout(t.Context())
		if got != want || (err != nil) != (want == 0) {
			t.Errorf("%s: %s, %v", settings, got, err)
		}
		consul.Close()
	}
}
