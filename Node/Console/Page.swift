/// The files of the folder `page`, which the build embeds in the program.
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
    case "/console": ("text/html; charset=utf-8", PackageResources.index_html)
    case "/console/style.css": ("text/css; charset=utf-8", PackageResources.style_css)
    case "/console/icon.svg": ("image/svg+xml", PackageResources.icon_svg)
    case "/console/main.js": (script, PackageResources.main_js)
    case "/console/dom.js": (script, PackageResources.dom_js)
    case "/console/views.js": (script, PackageResources.views_js)
    case "/console/charts.js": (script, PackageResources.charts_js)
    case "/console/format.js": (script, PackageResources.format_js)
    case "/console/feed.js": (script, PackageResources.feed_js)
    case "/console/plot.js": (script, PackageResources.plot_js)
    case "/console/catalogue.js": (script, PackageResources.catalogue_js)
    case "/console/skill.js": (script, PackageResources.skill_js)
    case "/console/calls.js": (script, PackageResources.calls_js)
    default: nil
    }
  }
}
