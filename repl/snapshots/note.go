package snapshots

import (
	"regexp"
	"slices"
	"strings"

	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// `snap WORDS` takes a snapshot with WORDS as its note, so a mistyped subcommand would succeed without doing what the user asked.
// This file distinguishes notes from such mistakes.

// snapSynonyms lists, for a subcommand of `snap` (own), what other tools call it (words). Words that mean "take a snapshot" are
// absent, because treating them as notes does what the user asked. The order matters: see neverNotes.
var snapSynonyms = []struct{ own, words string }{
	{"restore", "rollback roll-back revert undo checkout"},
	{"rm", "delete del remove destroy drop forget prune purge erase"},
	{"restore", "recover reset roll apply"},
	{"rm", "clean cleanup clear gc expire"},
	{"save", "export dump download send write w"},
	{"load", "import upload receive recv"},
	{"ls", "list ll l sl lss lst dir show info status log history"},
	{"diff", "compare cmp changes"},
	{"check", "verify validate scrub fsck repair"},
	{"every", "schedule cron"},
	{"r", "read cat get"},
}

const (
	// neverNotes is the number of leading rows of snapSynonyms whose words never begin a note: other tools address a
	// snapshot by its name, so any words may follow them.
	neverNotes = 2
	// maxSnapWords is the usual length of a subcommand with its arguments. More words are a sentence.
	maxSnapWords = 3

	// A subcommand or a synonym must have this many letters before a near miss counts as a typo of it. A prefix must have
	// minAbbreviation letters before it counts as an abbreviation.
	minTypoSubcommand = 4
	minTypoSynonym    = 6
	minAbbreviation   = 3
)

// ordinaryWords are not typos, although each is one letter away from a subcommand or a synonym.
var ordinaryWords = strings.Fields("safe same sale wave cave gave have ever very lead road loan remote forgot expert")

// linkingWords begin notes that mention another snapshot, as in "after 3f9a2c17" or "the last one".
var linkingWords = strings.Fields("a after at before for from like my of our since the to until very was with")

// checkNote refuses the words of a note if they were probably meant as a subcommand or a file name. Each case of its switch is a
// kind of mistake, and sets the advice for the error.
func checkNote(s *repl.Shell, c *repl.Call, words []repl.Word) error {
	if len(words) == 0 {
		return nil
	}
	if words[0].Quoted { // nobody quotes a subcommand
		return checkNoFileName(words)
	}

	first := strings.ToLower(words[0].Text)
	short := len(words) <= maxSnapWords
	namesSnapshot := len(words) > 1 && isSnapshotID(s, c, words[1])
	own, certain := meantSubcommand(first)                                    // own is the subcommand that the user may have meant, or ""
	if short && len(words) > 1 && own == "" && isSnapshotID(s, c, words[0]) { // the words are swapped, as in `snap last restore`
		own, _ = meantSubcommand(strings.ToLower(words[1].Text))
	}

	advice := "`h snap` lists the subcommands."
	switch {
	case own != "" && (certain || short || namesSnapshot): // as in `snap list` or `snap rollback to monday`
		advice = "did you mean `snap " + own + "`?"
	case short && namesSnapshot && !slices.Contains(linkingWords, first): // an unknown word before a snapshot's ID
		if near := nearestOf(first, snapSubcommands(), 2); near != "" { // up to two edits away
			advice = "did you mean `snap " + near + "`?"
		}
	case len(words) == 1 && isSnapshotID(s, c, words[0]):
		advice = "did you mean `snap ls`?"
	case short && asksForHelp(first):
		// The default advice applies.
	default:
		return checkNoFileName(words)
	}

	s.UnknownSubcommand(c) // the shell then treats `_` and `last` as doubtful, as after an unknown command
	return message.Errorf(message.InvalidArgument,
		"%s is not a subcommand of `snap`; %s No snapshot was taken; to take one with this note, use `snap as TEXT`",
		message.Quote(words[0].Text), advice)
}

// asksForHelp reports whether a word is a request for help, or a one-letter option such as -h.
func asksForHelp(word string) bool {
	isOption := len(word) == 2 && word[0] == '-'
	return word == "help" || word == "h" || word == "?" || isOption
}

var (
	// snapshotFileName matches x.snap, also with the extension of a compressor.
	snapshotFileName = regexp.MustCompile(`(?i).\.(snap|snapshot)(\.(gz|zst|xz|bz2|lz4))?$`)
	// backupFileName matches other paths that a backup may have. Notes also mention such files for other reasons.
	backupFileName = regexp.MustCompile(`(?i)^(\.{0,2}|~)/.|.\.(bak|backup|dump|tar|tgz|zip|gz|zst|bin|db|rdb|img)$`)
	// destinationWords announce where a backup should go.
	destinationWords = strings.Fields("to into backup file out > -o")
)

// checkNoFileName refuses a note that names a file to save the snapshot in, because the user would believe that the file exists.
func checkNoFileName(words []repl.Word) error {
	for i, w := range words {
		if len(words) == 1 && strings.ContainsAny(w.Text, repl.Spaces) { // a whole note in quotes
			break
		}
		namesBackup := isDestination(words, i) && backupFileName.MatchString(w.Text)
		if namesBackup || snapshotFileName.MatchString(w.Text) {
			return message.Errorf(message.InvalidArgument,
				"%s looks like a file name, but the words after `snap` are only a note; "+
					"to write a file, run `snap` and then `snap save last FILE`. "+
					"No snapshot was taken; to take one with this note, use `snap as TEXT`",
				message.Quote(w.Text))
		}
	}
	return nil
}

// isDestination reports whether words[i] is placed like the destination of a backup: alone, or after a word such as "to".
func isDestination(words []repl.Word, i int) bool {
	if len(words) == 1 {
		return true
	}
	if i == 0 || len(words) > maxSnapWords {
		return false
	}
	return slices.Contains(destinationWords, strings.ToLower(words[i-1].Text))
}

// meantSubcommand returns the subcommand of which w is a synonym, an abbreviation or a typo, or "" if there is none.
// certain reports that w cannot begin a note, whatever follows it.
func meantSubcommand(w string) (own string, certain bool) {
	subcommands := snapSubcommands()
	// The caller has converted w to lower case, so a match means that the user has typed a subcommand with capitals. A note may
	// well begin with "As".
	if slices.Contains(subcommands, w) && w != "as" {
		return w, false
	}
	for i, row := range snapSynonyms {
		if slices.Contains(strings.Fields(row.words), w) {
			return row.own, i < neverNotes
		}
	}

	for _, own := range subcommands {
		mistyped := len(own) >= minTypoSubcommand && isTypo(w, own)
		abbreviated := len(w) >= minAbbreviation && strings.HasPrefix(own, w)
		if mistyped || abbreviated {
			return own, false
		}
	}

	isTypoOf := func(synonym string) bool { return len(synonym) >= minTypoSynonym && isTypo(w, synonym) }
	for _, row := range snapSynonyms {
		if slices.ContainsFunc(strings.Fields(row.words), isTypoOf) {
			return row.own, false
		}
	}
	return "", false
}

// isTypo reports whether w is one edit away from command, and is not a word in its own right, such as "restored".
func isTypo(w, command string) bool {
	if w == command+"d" || w == command+"s" || slices.Contains(ordinaryWords, w) {
		return false
	}
	return nearestOf(w, []string{command}, 1) != ""
}

// nearestOf returns the candidate that is the fewest edits away from w, or "" if that takes more than maxDistance edits or
// replaces the whole word.
func nearestOf(w string, candidates []string, maxDistance int) (best string) {
	for _, c := range candidates {
		if len(w) > len(c)+maxDistance { // too long to match, so do not compute the distance
			continue
		}
		d := format.Distance(w, c)
		replacesWholeWord := d >= max(len(w), len(c))
		if d <= maxDistance && !replacesWholeWord {
			best = c
			maxDistance = d - 1 // a later candidate must be nearer
		}
	}
	return best
}

// snapSubcommands returns the first word of each form of `snap` that has a subcommand.
func snapSubcommands() (all []string) {
	for _, f := range snapForms() {
		if own := repl.SubcommandOf(f.Form); own != "" {
			all = append(all, own)
		}
	}
	return all
}

// isSnapshotID reports whether w is `last`, or at least four digits at the beginning of an existing snapshot's ID. A decimal
// number of fewer than eight digits, such as a year, may begin an ID by chance and does not count.
func isSnapshotID(s *repl.Shell, c *repl.Call, w repl.Word) bool {
	id := strings.ToLower(w.Text)
	if id == message.LastSnapshot {
		return true
	}

	isHex := strings.Trim(id, "0123456789abcdef") == ""
	isShortNumber := len(id) < 8 && strings.Trim(id, "0123456789") == ""
	if len(id) < 4 || !isHex || isShortNumber {
		return false
	}
	_, err := findSnapshot(s, c, w)
	return err == nil
}
