package documents

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"

	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// checkOptions refuses new options of a pager that are not JSON, or that set an option twice. The parsers of the pagers cannot
// refuse that, because they also read the options that earlier releases have stored.
func checkOptions(p message.Pager) error {
	if len(p.Options) == 0 {
		return nil
	}
	if err := text.CheckJSON(p.Options); err != nil {
		return fmt.Errorf("pager options: %w", err)
	}

	var options any = new(jsontext.Value)
	switch p.Kind { // these pagers ignore the case of names, so "url" and "URL" are one option
	case "remote":
		options = new(Remote)
	case "sim":
		options = new(Simulated)
	}
	err := json.Unmarshal(p.Options, options, json.MatchCaseInsensitiveNames(true), jsontext.AllowInvalidUTF8(true))
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok && errors.Is(err, jsontext.ErrDuplicateName) {
		return message.Errorf(message.InvalidArgument, "pager options: %s appears twice; remove one of the two",
			message.Quote(syntax.JSONPointer.LastToken()))
	}
	return nil // the pager's own parser explains any other mistake
}
