# Checks that the tests find each planted bug. Those of the simulated registers and of sim's model need no build tag, and are among
# the long tests.
tested go test -tags planted -count=1 -p 1 -timeout 15m -run 'TestPlant' $(planted_packages | this_part)
