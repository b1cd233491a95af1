package arch

// testPackages lists the packages of layerTests, sorted by path.
var testPackages = []packageSpec{
	{
		path:    "deploy/package/notices",
		layer:   layerTests,
		purpose: "generation of the licence notices for the packages, images and release files",
	},
	{
		path:    "tests/arch",
		layer:   layerTests,
		purpose: "this table and the tests that enforce it",
	},
	{
		path:    "tests/compat",
		layer:   layerTests,
		purpose: "backward compatibility tests with the data of each release",
	},
	{
		path:    "tests/compat/emit",
		layer:   layerTests,
		purpose: "generation of fixtures for the compatibility tests",
	},
	{
		path:    "tests/e2e/browser",
		layer:   layerTests,
		purpose: "a headless Chromium driver for tests of the web UI and of the manual's site",
	},
	{
		path:    "tests/e2e/interop",
		layer:   layerTests,
		purpose: "interoperability tests with keepalived and FRR",
	},
	{
		path:    "tests/e2e/lab",
		layer:   layerTests,
		purpose: "the end-to-end harness: hosts in network namespaces, faults and an external probe",
	},
	{
		path:    "tests/e2e/incidents",
		layer:   layerTests,
		purpose: "what status and doctor say during single faults and routine operations",
	},
	{
		path:    "tests/e2e/oracle",
		layer:   layerTests,
		purpose: "the comparison of imported pairs with the keepalived pairs that they replace",
	},
	{
		path:    "tests/e2e/readme",
		layer:   layerTests,
		purpose: "tests of the manual's procedures and of the package under systemd",
	},
	{
		path:    "tests/e2e/scenarios",
		layer:   layerTests,
		purpose: "end-to-end tests of quorate, which run in the lab",
	},
	{
		path:    "tests/e2e/secrets",
		layer:   layerTests,
		purpose: "the search for secrets in everything that leaves a host, while things go wrong",
	},
	{
		path:    "tests/e2e/services",
		layer:   layerTests,
		purpose: "tests of deploy/examples with the real services",
	},
	{
		path:    "tests/e2e/smoke",
		layer:   layerTests,
		purpose: "one real cluster beside keepalived, for make test",
	},
	{
		path:    "tests/e2e/year",
		layer:   layerTests,
		purpose: "everyday events for a keepalived pair and its import, shared by the oracle and make bench",
	},
	{
		path:    "tests/sim",
		layer:   layerTests,
		purpose: "a deterministic cluster simulator with fault injection",
	},
	{
		path:    "tests/sim/bubble",
		layer:   layerTests,
		purpose: "complete nodes with real Raft and gossip, run in virtual time",
	},
	{
		path:    "tests/sim/crowd",
		layer:   layerTests,
		purpose: "simulation of clusters with many nodes and groups",
	},
	{
		path:    "tests/sim/decisionlog",
		layer:   layerTests,
		purpose: "records the assignments and fence writes of a simulated run",
	},
	{
		path:    "tests/sim/misses",
		layer:   layerTests,
		purpose: "decides whether the missed targets of simulated runs fail a test",
	},
	{
		path:    "tests/sim/model",
		layer:   layerTests,
		purpose: "a Spin model of the lease protocol",
	},
	{
		path:    "tests/sim/mutants",
		layer:   layerTests,
		purpose: "mutation tests of the safety rules",
	},
	{
		path:    "tests/sim/raftmodel",
		layer:   layerTests,
		purpose: "an abstract model of Raft for the simulator",
	},
	{
		path:    "tests/sim/recorded",
		layer:   layerTests,
		purpose: "the file of seeds that detect a mutant or that once failed",
	},
	{
		path:    "tests/testutil/background",
		layer:   layerTests,
		purpose: "execution of a component in a goroutine for the duration of a test",
	},
	{
		path:    "tests/testutil/coretest",
		layer:   layerTests,
		purpose: "fixtures that drive a node's core step by step",
	},
	{
		path:    "tests/testutil/dumptrace",
		layer:   layerTests,
		purpose: "counts the netlink dumps of a thread or process",
	},
	{
		path:    "tests/testutil/eventually",
		layer:   layerTests,
		purpose: "polling and retries for tests on a busy machine",
	},
	{
		path:    "tests/testutil/fakecluster",
		layer:   layerTests,
		purpose: "a fake cluster for tests of scripts that call the CLI",
	},
	{
		path:    "tests/testutil/filedamage",
		layer:   layerTests,
		purpose: "ways to delete, empty or replace a file",
	},
	{
		path:    "tests/testutil/manual",
		layer:   layerTests,
		purpose: "the pages of the documentation, for tests that check them",
	},
	{
		path:    "tests/testutil/must",
		layer:   layerTests,
		purpose: "helpers that fail a test on a setup error",
	},
	{
		path:    "tests/testutil/nstest",
		layer:   layerTests,
		purpose: "network namespaces for tests that need a real kernel",
	},
	{
		path:    "tests/testutil/ports",
		layer:   layerTests,
		purpose: "port reservations for tests that restart listeners",
	},
	{
		path:    "tests/testutil/raftlogtest",
		layer:   layerTests,
		purpose: "Raft log entries for tests",
	},
	{
		path:    "tests/testutil/releases",
		layer:   layerTests,
		purpose: "the commits that count as released",
	},
	{
		path:    "tests/testutil/resident",
		layer:   layerTests,
		purpose: "measurement of how much of a file a process has locked in memory",
	},
	{
		path:    "tests/testutil/samples",
		layer:   layerTests,
		purpose: "test data stored in txtar archives",
	},
	{
		path:    "tests/testutil/secretscan",
		layer:   layerTests,
		purpose: "finds the fields that can hold a secret, and secrets in output",
	},
	{
		path:    "tests/testutil/syncbuf",
		layer:   layerTests,
		purpose: "a buffer that is safe for concurrent reads and writes",
	},
	{
		path:    "tests/testutil/testbin",
		layer:   layerTests,
		purpose: "a single build of the quorate binary for tests that execute it",
	},
	{
		path:    "tests/testutil/tier",
		layer:   layerTests,
		purpose: "the selection of long tests",
	},
	{
		path:    "tests/testutil/virtionic",
		layer:   layerTests,
		purpose: "a link between namespaces that behaves like a virtio NIC",
	},
	{
		path:    "tests/tools/bench",
		layer:   layerTests,
		purpose: "make bench: benchmarks against keepalived and FRR",
	},
	{
		path:    "tests/tools/compare",
		layer:   layerTests,
		purpose: "make compare: the simulators' assignments and fence writes in two commits",
	},
	{
		path:    "tests/tools/compose",
		layer:   layerTests,
		purpose: "make compose-test: tests of deploy/compose in a Docker engine",
	},
	{
		path:    "tests/tools/demo",
		layer:   layerTests,
		purpose: "make demo: a comparison of keepalived and quorate under faults",
	},
	{
		path:    "tests/tools/record",
		layer:   layerTests,
		purpose: "make recordings: captures of the CLI and the web UI",
	},
	{
		path:    "tests/tools/run",
		layer:   layerTests,
		purpose: "the test runner, which summarizes failures, retries and skipped tests",
	},
	{
		path:    "tests/tools/soak",
		layer:   layerTests,
		purpose: "make soak: long-running tests with random faults",
	},
	{
		path:    "tests/tools/vm",
		layer:   layerTests,
		purpose: "make vm: tests on virtual machines with distribution kernels",
	},
}
