package drills

import (
	"slices"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// rootDigitsShown is how much of a company's root hash a table shows.
const rootDigitsShown = 16

// verify is the command `verify`. It compares the owners (replicas) of one company, or of all companies.
func verify(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	var company message.CompanyID
	all := len(c.Args) == 0
	if !all {
		var err error
		if company, err = repl.ParseCompany(c.Args[0].Text); err != nil {
			return repl.Result{}, err
		}
	}

	verified, err := heap(s).Verify(wait.WithProgress(c.Ctx, c.Progress.Set), company, all)
	if err != nil {
		return repl.Result{}, err
	}
	verified = slices.Clone(format.NonNil(verified)) // it is modified below; NonNil makes JSON show [] instead of null

	r := repl.Result{
		Columns: []string{"company", "index", "root", "owners", "finding"},
		Right:   []bool{true, true},
		Empty:   "no companies",
		Show: func(column, cell string) string {
			if column == "root" && len(cell) > rootDigitsShown {
				return cell[:rootDigitsShown]
			}
			return cell
		},
	}
	for i := range verified {
		v := &verified[i]
		v.Owners = format.NonNil(v.Owners)
		finding := "equal"
		switch {
		case v.Wrong != "": // the owners differ
			finding = v.Wrong
			if r.Failure == nil {
				r.Failure = message.Errorf(message.Broken, "%s", v.Wrong)
			}
		case v.Missing != "": // some owners could not be compared
			finding = v.Missing
		}
		r.Rows = append(r.Rows, []string{v.Company.String(), format.Plain(v.Index), v.Root, format.List(v.Owners), finding})
	}

	// A company also fails the check if so many owners are missing that nothing could be compared.
	unverified := func(v client.Verified) bool { return v.Missing != "" && len(v.Owners) < 2 }
	if i := slices.IndexFunc(verified, unverified); i >= 0 && r.Failure == nil {
		r.Failure = message.Errorf(message.Unavailable,
			"%s was not verified, because fewer than two of its owners could be compared: %s; run `status` for advice",
			verified[i].Company.Name(), verified[i].Missing)
	}

	// Scripts iterate over the companies of the heap, so the directory (company 0) has a separate field.
	r.Fields = []repl.Field{{"companies", verified}}
	if i := slices.IndexFunc(verified, func(v client.Verified) bool { return v.Company == 0 }); i >= 0 {
		directory := verified[i]
		heapCompanies := format.NonNil(slices.Delete(verified, i, i+1))
		r.Fields = []repl.Field{{"companies", heapCompanies}, {"directory", directory}}
	}
	return r, nil
}
