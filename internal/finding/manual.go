package finding

// ManualBaseURL is the prefix that turns a page of the manual, such as docs/findings.md#quorum, into a
// link. The alert rules and the systemd units use the same location.
const ManualBaseURL = "https://github.com/quorate/quorate/blob/main/"
