// Package docs embeds the pages of the manual that the program shows itself.
package docs

import _ "embed"

// Lessons is the Markdown source of the lessons on replication.
//
//go:embed lessons.md
var Lessons string
