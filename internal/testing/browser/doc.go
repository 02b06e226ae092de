// Package browser tests the built-in page in Debian's Chromium, against real nodes. It also checks what stored pages and
// pages of other origins can do there. `make test-page` runs the tests, and `make screenshot` takes the README's picture.
//
// The tests use the page as people do: they click, type and drop files, and read what is shown. Any exception or
// violation of the page's policy fails a test.
package browser
