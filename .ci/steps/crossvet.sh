# Type-checks and vets everything for macOS, and the client for Windows.
# The same analyzers as go vet of this Go release: the two that are turned off are newer.
go build -o "$work/crossvet" ./internal/testing/crossvet
crossvet=(env GOGC=200 GOMEMLIMIT=4GiB "GOFLAGS=$GOFLAGS -tags=long" "$work/crossvet" -scannererr=false -sqlrowserr=false)
CGO_ENABLED=0 GOOS=darwin GOARCH=arm64 in_each_module "${crossvet[@]}" ./...
CGO_ENABLED=0 GOOS=windows GOARCH=amd64 "${crossvet[@]}" -test=false ./client ./client/copy ./client/mem ./certs ./message
