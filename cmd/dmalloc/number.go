package main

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
	plain := strconv.FormatUint(value, 10)
	if negative {
		plain = "-" + plain
	}
	if err != nil || n.Value.Set(plain) != nil {
		return errors.New("the number is out of range")
	}
	return nil
}

// readNumbers has all flags of a command, and of those below it, read numbers so.
func readNumbers(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if t := f.Value.Type(); t == "int" || t == "uint64" {
			f.Value = number{f.Value}
		}
	})
	for _, c := range cmd.Commands() {
		readNumbers(c)
	}
}
