package signed

import (
	"strings"
	"testing"

	"dmalloc/message"
)

func TestDamagedEvidenceNamesLineAndColumn(t *testing.T) {
	err := new(Evidence).UnmarshalJSON([]byte("{\n  \"kind\": x\n}"))
	if message.CodeOf(err) != message.Corrupt || !strings.HasSuffix(err.Error(), "(line 2, column 11)") {
		t.Error(err)
	}
}
