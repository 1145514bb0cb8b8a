package web_test

// The tests in package web serve all routes, but cannot import the features, which import web.
import _ "dmalloc/internal/server/web/features"
