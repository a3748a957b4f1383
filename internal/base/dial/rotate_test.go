package dial

import (
	"context"
	"testing"
)

func TestRotationOutlastsALookUp(t *testing.T) {
	b := &book{resolve: func(context.Context, string) ([]string, error) { return []string{"192.0.2.1", "192.0.2.2"}, nil }}
	b.rotate("etcd") // not known yet
	for _, want := range []string{"192.0.2.1", "192.0.2.2", "192.0.2.1"} {
		got, err := b.lookup(t.Context(), "etcd")
		if err != nil || got[0] != want {
			t.Fatalf("got %v, %v; want %s first", got, err, want)
		}
		b.rotate("etcd")
	}
}
