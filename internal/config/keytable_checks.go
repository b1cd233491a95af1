package config

import (
	"time"

	"github.com/quorate/quorate/internal/config/values"
)

// checkKeys defines the keys of a health check.
var checkKeys = &section{
	path:       "checks.NAME",
	exclusive:  true,
	requireAny: []string{"http", "tcp", "icmp", "command", "process", "file", "systemd"},
	keys: []key{
		{
			name:        "http",
			kind:        kindURL,
			nested:      httpKeys,
			constraints: "http:// or https://",
			example:     "http://127.0.0.1/healthz",
			doc: "passes if a GET request returns the expected status. Redirects are not followed. A URL without a " +
				"host, such as http://:8080/, uses the node address",
		},
		{
			name:         "tcp",
			kind:         kindHostPort,
			constraints:  "an IP address or hostname; IPv6 in brackets",
			example:      "\"127.0.0.1:5432\"",
			commentedOut: true,
			doc:          "passes if a TCP connection succeeds",
		},
		{
			name:         "icmp",
			kind:         kindHost,
			constraints:  "an IP address or hostname",
			example:      "10.0.0.254",
			commentedOut: true,
			doc:          "passes if the host replies to a ping (ICMP echo request)",
		},
		{
			name:         "command",
			kind:         kindText,
			form:         formCommand,
			nested:       commandKeys,
			aliases:      []string{"script"},
			constraints:  "absolute path; at most 256 elements; not run in a shell",
			example:      "[/usr/local/bin/check-database, --fast]",
			commentedOut: true,
			doc: "passes if the program exits with status 0. At the timeout, the program and its " +
				"child processes are killed",
		},
		{
			name:         "process",
			kind:         kindText,
			parse:        withValidator(values.CheckProcessName),
			constraints:  "a program name without a directory",
			example:      "nginx",
			commentedOut: true,
			doc:          "passes if a process with this name is running",
		},
		{
			name:         "file",
			kind:         kindPath,
			nested:       fileKeys,
			example:      "/run/app/ready",
			commentedOut: true,
			doc:          "passes if the file is readable",
		},
		{
			name:         "systemd",
			kind:         kindText,
			parse:        withValidator(values.CheckUnit),
			constraints:  "a unit name with its suffix",
			example:      "nginx.service",
			commentedOut: true,
			doc:          "passes if the systemd unit is active",
		},
		{
			name:        "interval",
			kind:        kindDuration,
			minDuration: 100 * time.Millisecond,
			maxDuration: time.Hour,
			def:         "1s",
			doc:         "the interval between runs",
		},
		{
			name:        "timeout",
			kind:        kindDuration,
			minDuration: 10 * time.Millisecond,
			maxDuration: 10 * time.Minute,
			defaultText: "500ms, or interval if that is shorter",
			defaultFunc: defaultCheckTimeout,
			hint:        "use 500ms, or omit the key",
			example:     "500ms",
			doc:         "the time after which a run counts as failed",
		},
		{
			name:     "rise",
			kind:     kindInteger,
			minValue: 1,
			maxValue: 100,
			def:      "2",
			doc:      "the number of consecutive successes after which a failing health check passes",
		},
		{
			name:     "fall",
			kind:     kindInteger,
			minValue: 1,
			maxValue: 100,
			def:      "3",
			doc:      "the number of consecutive failures after which a passing health check fails",
		},
		{
			name:     "weight",
			kind:     kindInteger,
			minValue: -254,
			maxValue: 254,
			def:      "0",
			hint:     hintWeight,
			doc: "with 0, a failure makes the node ineligible, and an owner keeps serving until a healthy node takes " +
				"over. Any other weight is added to the node's priority: a positive one while the check passes, " +
				"a negative one while it fails",
		},
		{
			name:         "selects_role",
			kind:         kindBool,
			def:          "false",
			constraints:  "not with owner_only",
			example:      "true",
			commentedOut: true,
			doc: "the health check selects a role, such as the primary of a database, so a failure on a standby node " +
				"is normal and causes no warning. With a weight, the key changes only that, and not the placement or " +
				"the default of when_all_fail",
		},
		{
			name:         "owner_only",
			kind:         kindBool,
			def:          "false",
			constraints:  "used by one group; not with weight or selects_role",
			example:      "true",
			commentedOut: true,
			clusterOnly:  ownerOnlyNeedsCluster,
			doc: "run the health check only on the node that holds the group, for a service that the active hook " +
				"starts. After a failure the group moves, or else the service restarts in place",
		},
		{
			name:         "start_period",
			kind:         kindDuration,
			minDuration:  time.Second,
			maxDuration:  time.Hour,
			defaultText:  "30s with owner_only",
			defaultFunc:  defaultStartPeriod,
			constraints:  "only with owner_only; longer than interval",
			example:      "30s",
			commentedOut: true,
			clusterOnly:  ownerOnlyNeedsCluster,
			doc:          "how long the service may take to pass the health check for the first time after the active hook",
		},
	},
}

const ownerOnlyNeedsCluster = "a VRRP router cannot know whether the service has failed on the other routers too"

// httpKeys defines the settings of an http health check.
var httpKeys = &section{
	path:    "checks.NAME.http",
	example: "http://127.0.0.1/ or {url: http://127.0.0.1/, status: 200}",
	keys: []key{
		{
			name:         "url",
			kind:         kindURL,
			requiredHint: "add url: with the URL to request, such as http://127.0.0.1/",
			constraints:  "http:// or https://",
			example:      "https://127.0.0.1:8443/healthz",
			doc:          "the URL to request",
		},
		{
			name:        "host",
			kind:        kindHost,
			parse:       withValidator(values.CheckHostHeader),
			defaultText: "the host in the URL",
			example:     "www.example.org",
			doc:         "the Host header, which is also the name that the server certificate must match",
		},
		{
			name:        "status",
			accessor:    statusAccessor,
			kind:        kindStatus,
			minValue:    100,
			maxValue:    599,
			defaultText: "[200, 299]",
			defaultFunc: defaultStatus,
			example:     "[200, 399]",
			doc:         "the expected status code, or a range of codes",
		},
		{
			name:        "match",
			kind:        kindRegexp,
			constraints: "1 to 4096 bytes",
			example:     "'^ok'",
			doc:         "a regular expression that must match within the first 64 KiB of the response body",
		},
		{
			name:        "ca",
			kind:        kindPath,
			defaultText: "the system's CA certificates",
			constraints: "https only, not with insecure",
			example:     "/etc/quorate/web-ca.pem",
			doc:         "the file with the CA certificates that verify the server",
		},
		{
			name:        "insecure",
			kind:        kindBool,
			def:         "false",
			constraints: "https only",
			example:     "true",
			doc:         "skip verification of the server certificate",
		},
	},
}

// commandKeys defines the settings of a command health check.
var commandKeys = &section{path: "checks.NAME.command", keys: []key{
	{
		name:         "argv",
		kind:         kindText,
		form:         formCommand,
		requiredHint: "add argv: [/path/to/program, argument]",
		constraints:  "absolute path; at most 256 elements; not run in a shell",
		example:      "[/usr/local/bin/check-database, --fast]",
		doc:          "the program and its arguments",
	},
	{
		name:        "user",
		kind:        kindUser,
		defaultText: "the daemon's user",
		constraints: "a user name or UID on the host",
		example:     "nobody",
		doc:         "the user that runs the program",
	},
	{
		name:    "keep_children",
		kind:    kindBool,
		def:     "false",
		example: "true",
		doc:     "let the program's background processes continue after it has exited, instead of killing them",
	},
}}

// fileKeys defines the settings of a file health check.
var fileKeys = &section{
	path:    "checks.NAME.file",
	example: "/run/ready or {path: /run/ready, match: ok}",
	keys: []key{
		{
			name:         "path",
			kind:         kindPath,
			requiredHint: "add path: with the file to read",
			example:      "/run/app/state",
			doc:          "the file to read",
		},
		{
			name:        "match",
			kind:        kindRegexp,
			constraints: "1 to 4096 bytes",
			example:     "'^ready'",
			doc:         "a regular expression that must match within the first 64 KiB of the file",
		},
	},
}
