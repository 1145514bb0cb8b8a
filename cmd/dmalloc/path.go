package main

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"dmalloc/message"
)

// path is a flag for a file or directory. It expands a leading ~, which Unix shells leave alone in --data=~/d and inside quotes.
type path string

func (p *path) String() string { return string(*p) }
func (p *path) Type() string   { return "string" }

func (p *path) Set(text string) error {
	if text != "~" && !strings.HasPrefix(text, "~/") {
		*p = path(text)
		return nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return message.Errorf(message.InvalidArgument, "cannot expand ~ to the home directory: %v", err)
	}
	*p = path(filepath.Join(home, text[1:]))
	return nil
}

// pathVar defines a flag for a path.
func pathVar(fl *pflag.FlagSet, to *string, name, short, about string) {
	fl.VarP((*path)(to), name, short, about)
}
