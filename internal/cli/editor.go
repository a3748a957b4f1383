package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
)

// RunEditor returns an Env.Edit that starts the first editor that exists, on this process's terminal. An editor may
// have arguments, as in "code --wait".
func RunEditor(in io.Reader, out, errs io.Writer) func(ctx context.Context, programs []string, file string) (int, error) {
	return func(ctx context.Context, programs []string, file string) (int, error) {
		var missing error
		for _, p := range programs {
			words := append(strings.Fields(p), file)
			path, err := exec.LookPath(words[0])
			if err != nil {
				missing = err
				continue
			}
			cmd := exec.CommandContext(ctx, path, words[1:]...)
			cmd.Stdin, cmd.Stdout, cmd.Stderr = in, out, errs
			err = cmd.Run()
			if ended, ok := errors.AsType[*exec.ExitError](err); ok {
				return ended.ExitCode(), nil
			}
			if err != nil {
				return 0, fmt.Errorf("run %s: %w", words[0], err)
			}
			return 0, nil
		}
		return 0, missing
	}
}

// RunPager returns an Env.Page for this process's terminal. The pager handles interrupts itself, because killing it
// would leave the terminal in a bad state.
func RunPager(environ []string, out, errs io.Writer) func(ctx context.Context, programs []string, text string) error {
	return func(ctx context.Context, programs []string, text string) error {
		for _, p := range programs {
			words := strings.Fields(p)
			if len(words) == 0 {
				continue
			}
			cmd := exec.CommandContext(context.WithoutCancel(ctx), words[0], words[1:]...)
			cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(text), out, errs
			cmd.Env = append([]string{"LESS=FRX"}, environ...) // pass colours through, and don't page what fits the screen
			if filepath.Base(words[0]) == "less" {
				cmd.Args = append(cmd.Args, "-R") // even if the operator has set LESS
			}
			if cmd.Start() == nil {
				return cmd.Wait()
			}
		}
		return exec.ErrNotFound
	}
}
