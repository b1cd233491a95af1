# Generates a CycloneDX SBOM from the build information of a Go binary:
#   go version -m -json FILE | jq -f sbom.jq --arg version VERSION
def library: {
	type: "library", name: .Path, version: .Version,
	purl: "pkg:golang/\(.Path)@\(.Version)", "bom-ref": "\(.Path)@\(.Version)"
};
{
	"$schema": "http://cyclonedx.org/schema/bom-1.6.schema.json", bomFormat: "CycloneDX", specVersion: "1.6", version: 1,
	metadata: {component: {
		type: "application", name: "quorate", version: $version, "bom-ref": "quorate", licenses: [{license: {id: "Apache-2.0"}}],
		properties: [(.Settings[] | select(.Key | IN("GOARCH", "GOARM", "GOOS", "CGO_ENABLED")) | {name: .Key, value: .Value})]
	}},
	components: ([{Path: "stdlib", Version: (.GoVersion | ltrimstr("go"))}] + [.Deps[] | .Replace // .] | map(library)),
	dependencies: [{ref: "quorate", dependsOn: (["stdlib@\(.GoVersion | ltrimstr("go"))"] + [.Deps[] | .Replace // . | "\(.Path)@\(.Version)"])}]
}
