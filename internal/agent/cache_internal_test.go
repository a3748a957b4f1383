package agent

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestAVolumeThatHangsDoesNotHoldUpTheAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		volume := make(chan struct{})
		defer close(volume)
		ctx, cancel := context.WithTimeout(t.Context(), cacheWithin)
		defer cancel()
		if _, err := onVolume(ctx, cacheWithin, func() (int, error) { <-volume; return 0, nil }); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the call ends with %v", err)
		}
	})
}
