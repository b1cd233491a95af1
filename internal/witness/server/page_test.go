package server

import (
	"strings"
	"testing"
)

func TestPageEscapesText(t *testing.T) {
	var page strings.Builder
	c := Cluster{Name: "<b>lab", Hosts: []string{"a&b", `"<i>"`}, Problem: "</table>", Silent: true}
	writePage(&page, []Cluster{c})
	want := "<tr><td>&lt;b&gt;lab<td>" + c.ID.Short() + "<td>a&amp;b &#34;&lt;i&gt;&#34;" +
		`<td class="silent">not since startup &lt;/table&gt;</tr>`
	if !strings.Contains(page.String(), want) {
		t.Errorf("the status page lacks the row %s:\n%s", want, &page)
	}
}
