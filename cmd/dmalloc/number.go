package main

import (
	"errors"
	"fmt"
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

// nodeList is a flag for node IDs separated by commas. As with any number, the last use of the flag overrides the others.
type nodeList []int

func (l *nodeList) Type() string { return "ids" }

func (l *nodeList) String() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(*l), "[]"), " ", ",") // [0 2] becomes 0,2
}

func (l *nodeList) Set(text string) error {
	*l = nil
	for word := range strings.SplitSeq(text, ",") {
		id, err := message.ParseNumber(word)
		if err != nil || id >= message.MaxNodes {
			return errors.New("expected node IDs, such as 2 or 0,2; run `nodes` in the shell to list the nodes")
		}
		*l = append(*l, int(id))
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

// wrapNumberFlags wraps the integer and duration flags of a command and its subcommands.
func wrapNumberFlags(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		switch f.Value.Type() {
		case "int", "uint64":
			f.Value = number{f.Value}
		case "duration":
			if _, hasParser := f.Value.(*replaceAfter); !hasParser {
				f.Value = duration{f.Value}
			}
		}
	})
	for _, c := range cmd.Commands() {
		wrapNumberFlags(c)
	}
}
