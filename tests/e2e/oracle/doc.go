// Package oracle tests that an imported pair with a shared witness behaves like the keepalived pair that
// it replaces. Both pairs get the same faults at the same time, and real keepalived provides the expected
// results. The tests need root and keepalived, and belong to the long tier.
//
// TestOrdinaryYear takes its pair and its events from package year. For the other tests, each archive in
// testdata describes one pair:
//
//   - keepalived.conf is the file of both hosts. <A|B> stands for A on n1 and for B on n2, and BIN for the
//     directory of the scripts check and notify.
//   - client, if present, is a shell script that configures the client's host.
//
// The hosts have eth0 in 10.0.0.0/24 and 2001:db8::/64, and eth1 in 10.0.79.0/24. The host part of every
// VIP is between 200 and 209.
package oracle
