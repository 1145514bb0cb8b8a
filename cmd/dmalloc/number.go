package main

import (
	"errors"
	"fmt"
	"strings"

	"dmalloc/message"
)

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
