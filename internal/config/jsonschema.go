package config

import (
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/internal/config/values"
)

// schemaID is the name of the JSON Schema, and also its place in the project.
const schemaID = "https://raw.githubusercontent.com/quorate/quorate/main/deploy/quorate.schema.json"

// Editors check texts by these patterns while somebody types them. A text that matches may still be wrong, and then Parse says
// so.
const (
	patternName     = `^[A-Za-z0-9_][A-Za-z0-9_-]{0,62}$`
	patternNodeName = `^[A-Za-z0-9_][A-Za-z0-9._-]{0,62}$`
	patternPath     = `^/.`
	patternDuration = `^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)(ns|us|µs|μs|ms|s|m|h)(([0-9]+(\.[0-9]*)?|\.[0-9]+)(ns|us|µs|μs|ms|s|m|h))*$`
	patternAddrPort = `^(\[[0-9A-Fa-f:.]+(%.+)?\]|[0-9.]+):[0-9]{1,5}$`
	patternVIP      = `^[0-9A-Fa-f:.]+/[0-9]{1,3}$`
	patternNetwork  = `^([0-9A-Fa-f:.]+/[0-9]{1,3}|default)$`
	patternAddress  = `^[0-9A-Fa-f:.]+$`
	patternDevice   = `^[^/: \t]{1,15}$`
	patternURL      = `^https?://.`
	patternHostPort = `^.+:[0-9]{1,5}$`
)

// An object is a JSON object.
type object = map[string]any

// anyOf returns a schema that accepts what one of these does.
func anyOf(schemas ...object) object { return object{"anyOf": schemas} }

// JSONSchema returns the JSON Schema (draft 2020-12) of the file, for editors. It accepts each file that Parse accepts, if its
// values are written in the usual form. It also accepts some files that Parse refuses, because it has neither the bounds of
// durations nor the rules between keys.
func JSONSchema() []byte {
	s := topKeys.schema()
	s["$schema"] = "https://json-schema.org/draft/2020-12/schema"
	s["$id"] = schemaID
	s["title"] = "quorate configuration"
	s["description"] = "A configuration file of quorate, or one for quorate apply, which has only vips, checks and hooks."
	s["required"] = []string{"vips"}
	s["if"] = object{"properties": object{"election": object{"const": ElectVRRP.String()}}, "required": []string{"election"}}
	s["then"] = withoutCluster()
	needed := object{}
	for _, k := range topKeys.keys {
		if k.need != "" && k.name != "vips" {
			needed[k.name] = []string{"cluster", "peers", "key_file"}
		}
	}
	s["else"] = object{"dependentRequired": needed}
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil { // this cannot fail for maps, lists, texts and numbers
		panic(fmt.Sprintf("config: the JSON Schema: %v", err))
	}
	return append(b, '\n')
}

// withoutCluster returns a schema that refuses the keys that are not for election: vrrp.
func withoutCluster() object {
	refused := func(s *section) object {
		out := object{}
		for _, k := range s.keys {
			if k.cluster != "" {
				out[k.name] = false
			}
		}
		return out
	}
	group, top := refused(groupKeys), refused(topKeys)
	group["vrrp"] = object{"properties": refused(vrrpKeys)}
	top["vips"] = object{"additionalProperties": object{"properties": group, "required": []string{"vrrp"}}}
	return object{"properties": top}
}

// schema returns the schema of the section.
func (s *section) schema() object {
	properties, required := object{}, []string{}
	for _, k := range s.keys {
		properties[k.name] = k.schema()
		if k.need != "" && s != topKeys {
			required = append(required, k.name)
		}
	}
	out := object{"type": "object", "properties": properties, "additionalProperties": false}
	if len(required) > 0 {
		out["required"] = required
	}
	var each []object
	for _, name := range s.some {
		each = append(each, object{"required": []string{name}})
	}
	switch {
	case s.single:
		out["oneOf"] = each
	case each != nil:
		out["anyOf"] = each
	}
	return out
}

// schema returns the schema of the key's value.
func (k *key) schema() object {
	var single object
	switch {
	case k.kind == nil:
		single = k.in.schema()
	case k.form == program:
		single = object{"type": "array", "items": object{"type": "string"}, "minItems": 1, "maxItems": values.MaxArgs}
	case k.in != nil && k.kind == kindWord: // the word may stand for the first key of the section
		single = k.in.keys[0].scalar()
	default:
		single = k.scalar()
	}
	if k.in != nil && k.kind != nil {
		single = anyOf(single, k.in.schema())
	}
	out := single
	switch k.form {
	case list:
		out = object{"type": "array", "items": single}
		if k.need != "" {
			out["minItems"] = 1
		}
	case byName:
		names := patternName
		if k.in == nil {
			names = patternNodeName
		}
		out = object{"type": "object", "additionalProperties": single, "propertyNames": object{"pattern": names}}
	}
	if k.kind == kindRank { // with election: vrrp it is a number up to 255, or one for each node
		number := object{"type": "integer", "minimum": k.least, "maximum": 255}
		out = anyOf(number, object{"type": "object", "additionalProperties": number})
	}
	out["description"] = k.about()
	return out
}

// scalar returns the schema of one value.
func (k *key) scalar() object {
	text := object{"type": "string"}
	if p := k.kind.pattern; p != "" {
		text["pattern"] = p
	}
	number := object{"type": "integer", "minimum": k.least, "maximum": k.most}
	duration := object{"type": "string", "pattern": patternDuration}
	truth := object{"type": "boolean"}
	zero := object{"const": 0}
	switch k.kind {
	case kindWord, kindVersion:
		var words []any
		for _, w := range k.words() {
			words = append(words, w)
			if len(w) == 1 { // YAML reads it as a number if it has no quotes
				words = append(words, int(w[0]-'0'))
			}
		}
		return object{"enum": words}
	case kindUser:
		return object{"type": []string{"string", "integer"}}
	case kindSecret:
		return object{"type": []string{"string", "number", "boolean"}}
	case kindInteger, kindRank, kindUint32, kindTable, kindMark:
		return number
	case kindDuration:
		if k.orNone {
			return anyOf(duration, zero)
		}
		return duration
	case kindBool:
		return truth
	case kindPreempt:
		return anyOf(truth, duration, zero)
	case kindStatus:
		return anyOf(number, object{"type": "array", "items": number, "minItems": 2, "maxItems": 2})
	case kindAddrPort:
		if k.orNone {
			return anyOf(text, object{"const": ""})
		}
	}
	return text
}
