#!/bin/sh
# check-release.sh VERSION: fails unless the checkout in the working directory can be released as
# VERSION. RELEASE_TAG, if set, is the tag under which the release will be published.
set -eu
export LC_ALL=C
version=$1
tag=v$(echo "$version" | tr '~' -)
fail() {
	echo "$*" >&2
	exit 1
}

# dpkg and rpm would sort 1.0.0-rc1 after 1.0.0.
echo "$version" | grep -Eqx '[0-9]+\.[0-9]+\.[0-9]+(~[0-9A-Za-z.]+)?' ||
	fail "The version $version is invalid. Write it like 1.0.0 or 1.0.0~rc1 in internal/release/VERSION."
[ "${RELEASE_TAG:-$tag}" = "$tag" ] ||
	fail "The tag $RELEASE_TAG does not match $version, the version in internal/release/VERSION. Use the tag $tag."
git diff --quiet HEAD ||
	fail "The working tree has uncommitted changes. Commit them before building a release."
sed -n 's/^## \([^ ,]*\).*/\1/p' CHANGELOG.md | grep -Fqx "$version" ||
	fail "CHANGELOG.md has no heading for $version, the version in internal/release/VERSION."
if tagged=$(git rev-parse -q --verify "$tag^{commit}"); then
	[ "$tagged" = "$(git rev-parse HEAD)" ] ||
		fail "The tag $tag already points to another commit. Set the next version in internal/release/VERSION."
fi
