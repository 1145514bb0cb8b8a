package flags

import (
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dmalloc/message"
)

// number is a flag for a whole number, written as in the shell: 010 is 10, where pflag would read 8.
type number struct{ pflag.Value }

func (n number) Set(text string) error {
	digits, negative := strings.CutPrefix(text, "-")
	value, err := message.ParseNumber(digits)
	if errors.Is(err, strconv.ErrSyntax) {
		return errors.New("expected an integer, such as 5")
	}

	// Pass the number on in plain decimal. The wrapped flag stores it, and checks that it fits its type.
	decimal := strconv.FormatUint(value, 10)
	if negative {
		decimal = "-" + decimal
	}
	if err == nil {
		err = n.Value.Set(decimal)
	}
	if err != nil {
		return errors.New("the number is out of range")
	}
	return nil
}

// duration is a duration flag that uses message.ParseDuration, and whose error shows what to type.
type duration struct{ pflag.Value }

func (d duration) Set(text string) error {
	v, err := message.ParseDuration(text)
	if err == nil {
		err = d.Value.Set(v.String())
	}
	if err != nil {
		return errors.New("expected a number with a unit, such as 5s, 500ms or 2m")
	}
	return nil
}

// OwnParser is a duration flag that WrapNumbers must leave alone, because it accepts more than durations.
type OwnParser interface{ ParsesItself() }

// WrapNumbers wraps the integer and duration flags of a command and its subcommands.
func WrapNumbers(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		switch f.Value.Type() {
		case "int", "uint64":
			f.Value = number{f.Value}
		case "duration":
			if _, hasParser := f.Value.(OwnParser); !hasParser {
				f.Value = duration{f.Value}
			}
		}
	})
	for _, c := range cmd.Commands() {
		WrapNumbers(c)
	}
}
