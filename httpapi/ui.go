package httpapi

import (
	"embed"
	"io/fs"
	"net/http"
	"path"
)

// uiFiles contains the web UI at /ui, which uses the public API. There is no build step: the files in ui/ are served
// unchanged.
//
//go:embed ui
var uiFiles embed.FS

// uiTypes are the media types of the page's files. Files of other types are not served.
var uiTypes = map[string][]string{
	".html": {"text/html; charset=utf-8"},
	".css":  {"text/css; charset=utf-8"},
	".js":   {"text/javascript; charset=utf-8"},
	".svg":  {"image/svg+xml"},
}

// uiHeaders restrict the page. It displays untrusted text: owners, values and reasons. If such text
// were ever interpreted as markup, no script in it would run, and no data would be sent elsewhere.
var uiHeaders = http.Header{
	"Content-Security-Policy": {
		"default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; " +
			"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"},
	"Cross-Origin-Opener-Policy":   {"same-origin"},
	"Cross-Origin-Resource-Policy": {"same-origin"},
	"Referrer-Policy":              {"no-referrer"},
}

func uiPage(req *request) *problem { return serveUIFile(req, "index.html") }

func uiFile(req *request) *problem {
	name := req.gin.Param("file")
	if name == "index.html" { // served only at /ui, because its links are relative
		return notFound(req)
	}
	return serveUIFile(req, name)
}

func serveUIFile(req *request, name string) *problem {
	media, known := uiTypes[path.Ext(name)]
	content, err := fs.ReadFile(uiFiles, "ui/"+name)
	if !known || err != nil {
		return notFound(req)
	}
	h := req.gin.Writer.Header()
	for k, v := range uiHeaders {
		h[k] = v
	}
	req.out.b = append(req.out.b, content...)
	req.send(http.StatusOK, media)
	return nil
}
