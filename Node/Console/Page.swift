/// The files of the folder `page`, which ops/dev/regen copies into `PageFiles`.
public enum Page {
  /// Headers of every answer. The policy admits the node's own files only, and makes the browser
  /// refuse to parse any string as markup.
  public static let headers = [
    (
      "content-security-policy",
      "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
        + "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
        + "require-trusted-types-for 'script'; trusted-types 'none'"
    ),
    ("x-content-type-options", "nosniff"), ("referrer-policy", "no-referrer"),
    ("cross-origin-resource-policy", "same-origin"), ("cache-control", "no-store"),
  ]

  /// Returns the media type and content of the file at a request's path, or nil.
  public static func file(at path: String) -> (type: String, bytes: [UInt8])? {
    let script = "text/javascript; charset=utf-8"
    return switch path {
    case "/console": ("text/html; charset=utf-8", Array(PageFiles.indexHtml.utf8))
    case "/console/style.css": ("text/css; charset=utf-8", Array(PageFiles.styleCss.utf8))
    case "/console/icon.svg": ("image/svg+xml", Array(PageFiles.iconSvg.utf8))
    case "/console/main.js": (script, Array(PageFiles.mainJs.utf8))
    case "/console/dom.js": (script, Array(PageFiles.domJs.utf8))
    case "/console/views.js": (script, Array(PageFiles.viewsJs.utf8))
    case "/console/charts.js": (script, Array(PageFiles.chartsJs.utf8))
    case "/console/format.js": (script, Array(PageFiles.formatJs.utf8))
    case "/console/feed.js": (script, Array(PageFiles.feedJs.utf8))
    case "/console/plot.js": (script, Array(PageFiles.plotJs.utf8))
    case "/console/catalogue.js": (script, Array(PageFiles.catalogueJs.utf8))
    case "/console/skill.js": (script, Array(PageFiles.skillJs.utf8))
    case "/console/calls.js": (script, Array(PageFiles.callsJs.utf8))
    default: nil
    }
  }
}
