package job

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"regexp"
	"regexp/syntax"
	"strings"

	"dmalloc/message"
)

// textCounts is the result of count, for one address or in total.
type textCounts struct {
	Bytes uint64 `json:"bytes"`
	Lines uint64 `json:"lines"` // includes a last line without a newline
	Words uint64 `json:"words"` // separated by white space
}

type countedAddress struct {
	Address message.JobAddress `json:"address"`
	textCounts
}

// count is the built-in job that counts bytes, lines and words, as wc does.
func count(ctx context.Context, t *task) (any, error) {
	if err := t.arguments(&struct{}{}); err != nil { // rejects any argument
		return nil, err
	}

	var answer struct {
		textCounts
		Addresses []countedAddress `json:"addresses"`
	}
	answer.Addresses = make([]countedAddress, len(t.request.Addresses))
	buf := make([]byte, chunkSize)
	for i, a := range t.request.Addresses {
		var n textCounts
		last := byte('\n') // so that empty data has no line
		inWord := false
		err := t.readChunks(ctx, i, buf, func(p []byte) error {
			n.Bytes += uint64(len(p))
			for _, c := range p {
				if c == '\n' {
					n.Lines++
				}
				if isSpace(c) {
					inWord = false
				} else if !inWord {
					inWord = true
					n.Words++
				}
			}
			last = p[len(p)-1]
			return nil
		})
		if err != nil {
			return nil, err
		}

		if last != '\n' {
			n.Lines++
		}
		answer.Addresses[i] = countedAddress{a, n}
		answer.Bytes += n.Bytes
		answer.Lines += n.Lines
		answer.Words += n.Words
	}
	return answer, nil
}

func isSpace(c byte) bool { return c == ' ' || (c >= '\t' && c <= '\r') }

const (
	maxPattern     = 1000     // bytes of a pattern
	maxProgram     = 2000     // instructions of the compiled pattern; each may run for every input byte
	maxLine        = 64 << 10 // bytes of a line that are searched
	maxShown       = 512      // bytes of a matching line that are returned
	defaultMatches = 100
	maxMatches     = 10_000
	maxMatchBytes  = message.MaxJobResult - 4<<10 // of all matches in JSON
)

type match struct {
	Address message.JobAddress `json:"address"`
	Line    uint64             `json:"line"` // from 1
	Text    string             `json:"text"`
}

// grepResult holds the first matches, and the total number.
type grepResult struct {
	Matches []json.RawMessage `json:"matches"`
	Total   uint64            `json:"total"`
	More    bool              `json:"more"` // Matches is incomplete
	max     int               // the limit on len(Matches)
	bytes   int               // the size of Matches in JSON
}

// grep is the built-in job that finds the lines that match a regular expression.
func grep(ctx context.Context, t *task) (any, error) {
	args := struct {
		Pattern string `json:"pattern"`
		Max     *int   `json:"max"`
	}{}
	if err := t.arguments(&args); err != nil {
		return nil, err
	}
	re, err := compilePattern(args.Pattern)
	if err != nil {
		return nil, err
	}

	answer := &grepResult{Matches: []json.RawMessage{}, max: defaultMatches}
	if args.Max != nil {
		answer.max = *args.Max
		if answer.max < 1 || answer.max > maxMatches {
			return nil, message.Errorf(message.InvalidArgument, "max is %d, but must be between 1 and %d", answer.max, maxMatches)
		}
	}

	buf := make([]byte, chunkSize)
	for i, a := range t.request.Addresses {
		number := uint64(0)
		l := lineSplitter{emit: func(line []byte) error {
			number++
			if re.Match(line) {
				shown := strings.ToValidUTF8(truncate(string(line), maxShown), "\uFFFD")
				answer.add(match{Address: a, Line: number, Text: shown})
			}
			return ctx.Err()
		}}
		if err := t.readChunks(ctx, i, buf, l.write); err != nil {
			return nil, err
		}
		if err := l.end(); err != nil {
			return nil, err
		}
	}
	return answer, nil
}

// compilePattern compiles a regular expression, unless it is too long or too expensive to run.
func compilePattern(s string) (*regexp.Regexp, error) {
	if s == "" {
		return nil, message.Errorf(message.InvalidArgument, `grep requires a pattern: {"pattern":"RE2"}`)
	}
	if len(s) > maxPattern {
		return nil, message.Errorf(message.InvalidArgument, "the pattern is %s, but the limit is %s",
			message.SizeText(uint64(len(s))), message.SizeText(maxPattern))
	}

	// Compile it with package syntax first, because package regexp does not reveal the size of its program.
	tree, err := syntax.Parse(s, syntax.Perl)
	if err != nil {
		return nil, message.Errorf(message.InvalidArgument, "invalid pattern %s: %v", message.Quote(s), err)
	}
	program, err := syntax.Compile(tree.Simplify())
	if err == nil && len(program.Inst) > maxProgram {
		return nil, message.Errorf(message.InvalidArgument, "pattern %s is too complex; use smaller repetition counts", message.Quote(s))
	}
	re, err := regexp.Compile(s)
	if err != nil {
		return nil, message.Errorf(message.InvalidArgument, "invalid pattern %s: %v", message.Quote(s), err)
	}
	return re, nil
}

// add counts a match, and keeps it if the result has space.
func (f *grepResult) add(m match) {
	f.Total++
	b, _ := json.Marshal(m)                                          // an address, a number and a string always encode
	if len(f.Matches) >= f.max || f.bytes+len(b)+1 > maxMatchBytes { // 1 for the comma
		f.More = true
		return
	}
	f.bytes += len(b) + 1
	f.Matches = append(f.Matches, b)
}

// lineSplitter splits a sequence of chunks into lines. It truncates each line to maxLine bytes.
type lineSplitter struct {
	emit    func(line []byte) error
	partial []byte // the start of an unfinished line
	open    bool   // a line has begun, although partial may be empty
}

func (l *lineSplitter) write(p []byte) error {
	for len(p) > 0 {
		end := bytes.IndexByte(p, '\n')
		part := p
		if end >= 0 {
			part = p[:end]
		}
		l.partial = append(l.partial, part[:min(len(part), maxLine-len(l.partial))]...)
		l.open = true
		if end < 0 {
			return nil
		}
		if err := l.end(); err != nil {
			return err
		}
		p = p[end+1:]
	}
	return nil
}

// end emits the pending line, if there is one.
func (l *lineSplitter) end() error {
	if !l.open {
		return nil
	}
	line := bytes.TrimSuffix(l.partial, []byte("\r"))
	l.partial = l.partial[:0]
	l.open = false
	return l.emit(line)
}

type hashedAddress struct {
	Address message.JobAddress `json:"address"`
	Bytes   uint64             `json:"bytes"`
	SHA256  string             `json:"sha256"`
}

// sum256 is the built-in job sha256.
func sum256(ctx context.Context, t *task) (any, error) {
	if err := t.arguments(&struct{}{}); err != nil { // rejects any argument
		return nil, err
	}

	var answer struct {
		Bytes     uint64          `json:"bytes"`
		SHA256    string          `json:"sha256"` // of the concatenation
		Addresses []hashedAddress `json:"addresses"`
	}
	answer.Addresses = make([]hashedAddress, len(t.request.Addresses))
	all := sha256.New()
	buf := make([]byte, chunkSize)
	for i, a := range t.request.Addresses {
		one := sha256.New()
		n := uint64(0)
		err := t.readChunks(ctx, i, buf, func(p []byte) error {
			one.Write(p) // a hash never fails
			all.Write(p)
			n += uint64(len(p))
			return nil
		})
		if err != nil {
			return nil, err
		}
		answer.Addresses[i] = hashedAddress{a, n, hex.EncodeToString(one.Sum(nil))}
		answer.Bytes += n
	}
	answer.SHA256 = hex.EncodeToString(all.Sum(nil))
	return answer, nil
}
