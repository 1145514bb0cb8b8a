# Checks the types and the style of the JavaScript for browsers, and runs the tests that need no browser.
install_node_modules
(cd internal/server/web/page/testdata && node_modules/.bin/tsc -p . && node --test . ../../client/testdata)
(cd internal/server/web && page/testdata/node_modules/.bin/eslint -c page/testdata/eslint.config.js page client)
