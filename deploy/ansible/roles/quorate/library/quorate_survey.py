#!/usr/bin/python
"""Reports what a host knows about its cluster. The result has a secret, so use no_log."""

import json
import os
import re
from typing import Any, Dict, Optional

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = """
module: quorate_survey
short_description: Report what a host knows about its quorate cluster
description: Internal to the role quorate. It changes nothing, and works before quorate is installed.
author: The authors of quorate
options:
  config_file: {description: The configuration file., type: path, required: true}
  key_file: {description: The cluster key., type: path, required: true}
  data_dir: {description: The data directory., type: path, required: true}
  default_lease_ms: {description: The default lease of each fence., type: dict, required: true}
  vm_signs: {description: For each file a pattern that it matches on a virtual machine., type: dict, required: true}
"""

RETURN = """
has_key: {description: The host has the cluster key., type: bool, returned: always}
in_cluster: {description: The host has joined a cluster., type: bool, returned: always}
is_vm: {description: The host is a virtual machine., type: bool, returned: always}
timing: {description: The keys lease and renew that keep the host's timing., type: dict, returned: if it is known}
token: {description: The witness token in the configuration file., type: str, returned: if there is one}
"""


def read(path: str) -> str:
    """Returns the contents of a file, or "" if it cannot be read."""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read()
    except OSError:
        return ""


def read_settings(path: str) -> Dict[str, str]:
    """Returns the top-level scalars of a configuration file, even if other lines are damaged."""
    return dict(re.findall(r"""(?m)^(\w+):[ \t]+["']?([^\s"'#]+)""", read(path)))


def read_status(module: AnsibleModule) -> Dict[str, Any]:
    """Returns the output of `quorate status --json`, or {} if there is none."""
    program = module.get_bin_path("quorate")
    if program is None:
        return {}
    _, stdout, _ = module.run_command([program, "status", "--json"])  # exits with 1 without a quorum
    try:
        return json.loads(stdout)
    except ValueError:
        return {}


def format_duration(ms: float) -> str:
    return "%ds" % (ms // 1000) if ms % 1000 == 0 else "%.12gms" % ms


def find_timing(
    status: Dict[str, Any], settings: Dict[str, str], default_lease_ms: Dict[str, int]
) -> Optional[Dict[str, str]]:
    """Returns the keys that keep the host's lease and renewal interval, or None if it has none.

    A running daemon outranks its file, which may be damaged or not active yet. Default values are
    left out, so that a file without these keys stays as it is.
    """
    lease_ms = status.get("lease_ms")
    if not lease_ms:
        if "cluster" not in settings:
            return None
        return {key: settings[key] for key in ("lease", "renew") if key in settings}
    timing = {}
    if "lease" in settings or lease_ms != default_lease_ms.get(status["fence"]):
        timing["lease"] = format_duration(lease_ms)
    if status["renew_ms"] != lease_ms / 4:
        timing["renew"] = format_duration(status["renew_ms"])
    return timing


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "config_file": {"type": "path", "required": True},
            "key_file": {"type": "path", "required": True},
            "data_dir": {"type": "path", "required": True},
            "default_lease_ms": {"type": "dict", "required": True},
            "vm_signs": {"type": "dict", "required": True},
        },
        supports_check_mode=True,
    )
    params = module.params
    settings = read_settings(params["config_file"])
    status = read_status(module)
    result = {
        "has_key": os.path.exists(params["key_file"]),
        "in_cluster": "cluster_id" in status or os.path.exists(os.path.join(params["data_dir"], "state")),
        "is_vm": any(re.search(sign, read(path)) for path, sign in params["vm_signs"].items()),
        "timing": find_timing(status, settings, params["default_lease_ms"]),
        "token": settings.get("witness"),
    }
    module.exit_json(changed=False, **{name: value for name, value in result.items() if value is not None})


if __name__ == "__main__":
    main()
