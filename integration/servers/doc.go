// Package servers installs and runs the real servers that Weir is tested with, and clients of others:
// each as processes of the test, on free ports of the loopback, with its data in the test's
// folder, and ended with the test (Pdeathsig, also if the test is killed).
//
// What a server needs is installed once, into the user's cache folder, from the package
// registries that this machine is set up for. Where that can't be done the test fails and
// says what is missing; it is never skipped.
//
// Tests that start one have names that begin with TestServer: make test leaves them out, and make
// test-servers runs them. The same holds for TestDeploy and make test-deploy. A server serves all tests of its package.
//
// Read server.go, then the file of a server.
//
// This package is not for import.
package servers
