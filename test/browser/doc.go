// Package browser tests the dashboard in headless Chromium, on real nodes. The tests are
// skipped with -short, and without chromium on the PATH. .ci/browser.sh runs them with both
// of these variables:
//
//	KELPIE_TEST_PICTURES  folder for screenshots of each page, in both themes at three widths
//	KELPIE_TEST_AXE       the file axe.min.js of axe-core, for the accessibility check
//
// The test of the single sign-on needs caddy and oauth2-proxy on the PATH. It runs a second time
// with the program that KELPIE_TEST_CURRENT_CADDY names. ".ci/run browser" installs all three.
//
// For a few pictures: .ci/browser.sh -run 'Pages/root/(overview|nodes)/(wide-light|phone-dark)'
package browser
