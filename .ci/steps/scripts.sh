# Lints the shell scripts.
shellcheck --shell bash run.sh test.sh package.sh client/python/check.sh internal/packaging/{notices,toolchain,try}.sh internal/preload/{build,format}.sh internal/e2e/testdata/programs/*.sh cmd/dmalloc-bench/internal/program/source/*.sh
# The steps split lists of packages into words, and the files share variables.
shellcheck --shell bash --exclude SC1091,SC2034,SC2046,SC2086,SC2154,SC2206 .ci/run .ci/*.sh .ci/steps/*.sh
