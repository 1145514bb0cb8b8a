package main

import (
	"encoding/json"
	"strings"
	"time"
	"unicode/utf8"

	"dmalloc/client"
	"dmalloc/message"
)

// rules are the namespace's options.
type rules struct {
	MaxLength int `json:"max_length"`
}

// note is one message in the guestbook.
type note struct {
	Text string `json:"text"`
	Time string `json:"time"`
}

// validate lets visitors add messages, and nothing else. It has no side effects, so a repeated call needs no special care.
func validate(c *client.PagerCall, now time.Time) (*client.Document, error) {
	var r rules
	if err := json.Unmarshal(c.Options, &r); err != nil {
		return nil, err
	}
	if c.Kind != client.PagerEdit {
		return nil, client.Reject("a guestbook cannot be replaced or deleted")
	}

	// Check each new message, and replace it in the proposed document with a copy that has the time.
	d := c.Proposed
	for _, change := range c.Changes() {
		var n note
		err := json.Unmarshal(change.Entry.Body, &n)
		switch {
		case change.Kind != client.DocumentInsert:
			return nil, client.Reject("messages cannot be changed")
		case err != nil || strings.TrimSpace(n.Text) == "":
			return nil, client.Reject("a message needs a text")
		case utf8.RuneCountInString(n.Text) > r.MaxLength:
			return nil, client.Reject("a message can have at most %d characters", r.MaxLength)
		case strings.Contains(n.Text, "://"):
			return nil, client.Reject("links are not allowed")
		}

		stamped := note{Text: strings.TrimSpace(n.Text), Time: now.UTC().Format(time.RFC3339)}
		d = d.Edit(client.DocumentEntry{ID: change.Entry.ID, Body: message.JSON(stamped)})
	}
	return d, nil
}
