package repl

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dmalloc/repl/group"
	"dmalloc/repl/internal/stub"
)

// The names are those that the releases of formats 5 to 8 all refuse. One more would invalidate somebody's startup file.
func TestReservedAliasNamesNeverChange(t *testing.T) {
	const want = "056c5a82275cc976"
	names := slices.Sorted(slices.Values(slices.Concat(reservedCommands, reservedSynonyms)))
	if got := fmt.Sprintf("%.8x", sha256.Sum256([]byte(strings.Join(names, " ")))); got != want {
		t.Errorf("the reserved names have the digest %s, want %s; a new command must not be added to them", got, want)
	}

	for _, name := range names {
		if v, err := find(name); err != nil || !v.isNamed(name) {
			t.Errorf("%s is reserved, but is not the name of a command: %v", name, err)
		}
	}
}

// This test covers each new command by itself.
func TestEveryWordIsReservedOrCanBeAnAlias(t *testing.T) {
	words := []string{"rep", "replicas", "lock", "unl", "on", "o", "raft", "ra", "demo", "lesson", "roll"}
	for _, name := range words {
		if err := checkAliasName(name); err != nil {
			t.Errorf("checkAliasName(%s) = %v, but a release accepted that name", name, err)
		}
	}

	for _, v := range verbs() {
		for n := range len(v.Name) {
			words = append(words, v.Name[:n+1])
		}
		words = append(words, slices.DeleteFunc(slices.Clone(v.Aliases), func(w string) bool { return !aliasName.MatchString(w) })...)
	}
	for _, word := range words {
		abbreviates := func(name string) bool { return strings.HasPrefix(name, word) }
		reserved := slices.ContainsFunc(reservedCommands, abbreviates) || slices.Contains(reservedSynonyms, word)
		if reserved {
			if checkAliasName(word) == nil {
				t.Errorf("%s is accepted as an alias, but every release refused it", word)
			}
			continue
		}

		script := fmt.Sprintf("alias %[1]s = echo mine\n%[1]s 1\nwatch --times 1 %[1]s 2", word)
		status, out, said := runOn(t, stub.New(), Options{In: strings.NewReader(script)})
		if want := word + " = echo mine\nmine 1\nmine 2\n"; status != ExitOK || out != want {
			t.Errorf("the alias %s printed %q and said %q, want %q", word, out, said, want)
		}
	}
}

func TestAliasHidesALaterCommand(t *testing.T) {
	rc := filepath.Join(t.TempDir(), "rc")
	if err := os.WriteFile(rc, []byte("alias rep = echo short\nalias replicas = echo long\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("DMALLOC_RC", rc)
	_, out, said := runOn(t, stub.New(), Options{Commands: []string{"rep; replicas 5"}})
	if want := "short\nlong 5\n"; out != want || said != "" {
		t.Errorf("the aliases of a startup file printed %q and said %q, want %q and nothing", out, said, want)
	}

	_, _, said = runOn(t, stub.New(), Options{Commands: []string{"alias raft = t; unalias replicas; replicas"}})
	for _, want := range []string{"hides the command raft", "usage: replicas COUNT"} {
		if !strings.Contains(said, want) {
			t.Errorf("said %q, want %q in it", said, want)
		}
	}
}

// No command that an alias can hide has a Batch function yet, so this test gives one a name that is free.
func TestAliasIsNeverGrouped(t *testing.T) {
	s, _ := openShell(t, stub.New())
	s.runLine(t.Context(), "alias later = echo")
	verb := Verb{Name: "later", Forms: []string{""}, Batch: func(*Shell, *Command) (group.Op, bool) { return group.Op{}, true }}
	if _, grouped := s.opOf(&Command{name: verb.Name, Verb: &verb}, nil); grouped {
		t.Error("a script would send the hidden command in a group, want the alias to run")
	}
}

func TestAliasRefusalSaysWhy(t *testing.T) {
	for name, want := range map[string]string{
		"map":    "it already refers to the command map",
		"malloc": "it already refers to the command m;",
		"ma":     "it is reserved, because the command map begins with it",
	} {
		if err := checkAliasName(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("checkAliasName(%s) = %v, want %q", name, err, want)
		}
	}
	for _, name := range []string{"mal", "ta", "fr"} {
		if err := checkAliasName(name); err != nil {
			t.Errorf("checkAliasName(%s) = %v, but the manual calls that name valid", name, err)
		}
	}
}
