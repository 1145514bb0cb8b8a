# Compiles what the later steps of this stage need.
lower_priority 19
go list -export -test -tags long $(long_packages) >/dev/null
go build -tags portable -o /dev/null ./cmd/dmalloc
go list -export -test -tags planted $(planted_packages) >/dev/null
