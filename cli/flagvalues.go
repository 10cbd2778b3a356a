package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// singleValue wraps a flag that holds one value. It records values that a repetition overrides, and
// gives durations the common syntax.
type singleValue struct {
	pflag.Value
	set        bool
	overridden bool
}

func (v *singleValue) Set(text string) error {
	if v.Type() == "duration" {
		d, err := setting.ParseDuration(text)
		if err != nil {
			return err
		}
		text = d.String()
	}
	before := v.String()
	err := v.Value.Set(text)
	v.set, v.overridden = true, v.overridden || v.set && v.String() != before
	return err
}

// wrapFlags applies singleValue to the flags of cmd and its subcommands.
func wrapFlags(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if _, repeatable := f.Value.(*cmdline.TopicList); repeatable {
			return
		}
		switch f.Value.Type() {
		case "duration", "string", "int", "int16", "int32", "int64", "uint32", "uint64":
			f.Value = &singleValue{Value: f.Value}
			if f.DefValue == "0s" {
				f.DefValue = "0" // so that the help omits it
			}
		}
	})
	for _, sub := range cmd.Commands() {
		wrapFlags(sub)
	}
}

func warnRepeatedFlags(w io.Writer, cmd *cobra.Command) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if v, ok := f.Value.(*singleValue); ok && v.overridden {
			fmt.Fprintf(w, "warning: --%s takes one value; using the last\n", f.Name)
		}
	})
}
