# Checks that the tests find each planted bug. Those of the simulated registers need no build tag, and are among the long tests.
names=$(tagged planted | test_names | grep '^TestPlant' | this_part)
selected=$(tagged planted | xargs grep -lwF "$names" | packages)
tested go test -tags planted -count=1 -p 1 -timeout 15m -run "$(exactly <<<"$names")" $selected
