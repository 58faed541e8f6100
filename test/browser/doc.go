// Package browser tests the dashboard in headless Chromium, on real nodes. The tests are
// skipped with -short, and without chromium on the PATH. .ci/browser.sh runs them with both
// of these variables:
//
//	KELPIE_TEST_PICTURES  folder for screenshots of each page, in both themes at three widths
//	KELPIE_TEST_AXE       the file axe.min.js of axe-core, for the accessibility check
//
// For a few pictures: .ci/browser.sh -run 'Pages/root/(overview|nodes)/(wide-light|phone-dark)'
package browser
