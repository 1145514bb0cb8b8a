package translog

import (
	"encoding/base64"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/message"
)

// Hash is the hash of a leaf or a tree.
type Hash = tlog.Hash

// Origin identifies the log of one generation of a company.
type Origin struct {
	Cluster    string // 16 hexadecimal digits
	Company    message.CompanyID
	Generation uint64
}

// String is the first line of a checkpoint: dmalloc/5f3a0123456789ab/1/0.
func (o Origin) String() string {
	return "dmalloc/" + o.Cluster + "/" + o.Company.String() + "/" + strconv.FormatUint(o.Generation, 10)
}

// ParseOrigin reads what String writes.
func ParseOrigin(s string) (Origin, error) {
	parts := strings.Split(s, "/")
	if len(parts) == 4 {
		company, companyErr := strconv.ParseUint(parts[2], 10, 32)
		generation, generationErr := strconv.ParseUint(parts[3], 10, 64)
		o := Origin{Cluster: parts[1], Company: message.CompanyID(company), Generation: generation}
		validNumbers := companyErr == nil && generationErr == nil && company <= message.MaxCompany
		if validNumbers && isCluster(o.Cluster) && o.String() == s { // the last test checks the prefix, and rejects other spellings
			return o, nil
		}
	}
	return Origin{}, corrupt("invalid origin %s: expected dmalloc/CLUSTER/COMPANY/GENERATION", message.Quote(s))
}

// isCluster reports whether s is a well-formed cluster ID.
func isCluster(s string) bool {
	return len(s) == 16 && strings.Trim(s, "0123456789abcdef") == ""
}

// Checkpoint is a tree head: the number of leaves and the root hash.
type Checkpoint struct {
	Origin Origin
	Size   int64
	Root   Hash
}

// Text returns the three lines that the owners sign.
func (c Checkpoint) Text() string {
	return c.Origin.String() + "\n" + strconv.FormatInt(c.Size, 10) + "\n" + c.Root.String() + "\n"
}

// ParseCheckpoint reads what Text writes.
func ParseCheckpoint(text string) (c Checkpoint, err error) {
	lines := strings.Split(text, "\n")
	if len(lines) != 4 { // three lines, and the empty text after the last newline
		return c, corrupt("a checkpoint must have 3 lines (origin, tree size and root hash), but this one has %d", len(lines)-1)
	}

	if c.Origin, err = ParseOrigin(lines[0]); err != nil {
		return c, err
	}
	c.Size, err = strconv.ParseInt(lines[1], 10, 64)
	if err != nil || c.Size < 0 {
		return c, corrupt("invalid tree size %s", message.Quote(lines[1]))
	}
	if c.Root, err = parseHash(lines[2]); err != nil {
		return c, err
	}

	if c.Text() != text {
		return c, corrupt("the checkpoint is not in canonical form: a number has a sign or a leading zero, or there is trailing text")
	}
	return c, nil
}

// parseHash decodes a hash from strict base64, which rejects stray bits in the last character so that the encoding is unique.
func parseHash(s string) (Hash, error) {
	b, err := base64.StdEncoding.Strict().DecodeString(s)
	if err != nil || len(b) != len(Hash{}) || len(s) != 44 {
		return Hash{}, corrupt("invalid hash %s: expected 44 characters of base64", message.Quote(s))
	}
	return Hash(b), nil
}

func corrupt(format string, args ...any) error {
	return message.Errorf(message.Corrupt, format, args...)
}
