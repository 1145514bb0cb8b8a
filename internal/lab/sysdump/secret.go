package sysdump

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
)

// removed is the placeholder for a redacted value.
const removed = "(removed)"

// withoutSecrets indents JSON, and redacts the members whose names suggest a secret (SYSDUMP3).
func withoutSecrets(data []byte) ([]byte, error) {
	if len(bytes.TrimSpace(data)) == 0 {
		return []byte("null\n"), nil
	}
	var v any
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber() // a float64 keeps 53 bits
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(redact(v)); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

func redact(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for name, value := range v {
			if secret(name) {
				v[name] = removed
				continue
			}
			v[name] = redact(value)
		}
	case []any:
		for i := range v {
			v[i] = redact(v[i])
		}
	}
	return v
}

// secretText matches secrets in log text: token=…, "password": …, Bearer ….
var secretText = regexp.MustCompile(`(?i)((?:token|secret|password|passphrase|private|credential|authorization)[\w-]*["']?\s*[=:]\s*(?:bearer\s+)?|\bbearer\s+)("[^"]*"|\S+)`)

// withoutSecretText redacts the secrets in plain text.
func withoutSecretText(data []byte) []byte {
	return secretText.ReplaceAll(data, []byte("${1}"+removed))
}

// secret reports whether a member's name suggests a value that must not leave the cluster.
func secret(name string) bool {
	name = strings.ToLower(name)
	for _, word := range []string{"token", "secret", "password", "passphrase", "private", "credential", "authorization"} {
		if strings.Contains(name, word) {
			return true
		}
	}
	return name == "key" || strings.HasSuffix(name, "_key") || strings.HasSuffix(name, "apikey")
}
