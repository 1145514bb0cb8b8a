package flags

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"dmalloc/message"
)

// Path is a flag for a file or directory. It expands a leading ~, which Unix shells leave alone in --data=~/d and inside quotes.
type Path string

func (p *Path) String() string { return string(*p) }
func (p *Path) Type() string   { return "string" }

func (p *Path) Set(text string) error {
	if text != "~" && !strings.HasPrefix(text, "~/") {
		*p = Path(text)
		return nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return message.Errorf(message.InvalidArgument, "cannot expand ~ to the home directory: %v", err)
	}
	*p = Path(filepath.Join(home, text[1:]))
	return nil
}

// PathVar defines a flag for a path.
func PathVar(fl *pflag.FlagSet, to *string, name, short, about string) {
	fl.VarP((*Path)(to), name, short, about)
}
