package health

import (
	"regexp"
	"strings"

	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// Scripts know the directory as company 0, and a verdict lists it among the companies. People have been told of five companies
// and a directory, and the graph of the heap has no company 0, so the views for them use its name.

// listedDirectory matches a list of companies that begins with the directory. Its group is the other companies.
var listedDirectory = regexp.MustCompile(`\bcompanies 0,(\d+(?:,\d+)*)`)

// NameDirectory rewords a verdict for people: "companies 0,1,3" becomes "the directory and companies 1,3".
func NameDirectory(verdict string) string {
	verdict = strings.ReplaceAll(verdict, "the directory (company 0)", "the directory")
	return listedDirectory.ReplaceAllStringFunc(verdict, func(match string) string {
		others := listedDirectory.FindStringSubmatch(match)[1]
		return "the directory and " + plural.Noun(strings.Count(others, ",")+1, "company") + " " + others
	})
}

// CompanyNames returns a text such as "company 1" or "the directory and companies 1,3". ids must be sorted.
func CompanyNames(ids []message.CompanyID) string {
	if len(ids) == 1 {
		return ids[0].Name()
	}
	return NameDirectory("companies " + list(ids))
}
