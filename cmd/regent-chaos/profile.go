package main

import (
	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos/production"
)

// profileFlag is --profile.
type profileFlag struct {
	text  string
	sizes *production.Sizes // nil: an empty database
}

func (f *profileFlag) add(cmd *cobra.Command) { cmd.Flags().Var(f, "profile", production.Usage) }

func (f *profileFlag) String() string { return f.text }
func (f *profileFlag) Type() string   { return "PROFILE" }

func (f *profileFlag) Set(text string) (err error) {
	f.text = text
	f.sizes, err = production.Parse(text)
	return err
}

// words returns the flag as command-line arguments.
func (f *profileFlag) words() []string {
	if f.sizes == nil {
		return nil
	}
	return []string{"--profile", f.text}
}
