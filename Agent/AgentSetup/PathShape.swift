/// Tells a file's path from a secret by its text alone, as the file may not be mounted.
///
/// One Base64 text in 64 begins with a slash, so slashes decide nothing. Random text has capitals all over, and paths have few.
enum PathShape {
  private static let starts = [
    "../", "$HOME/", "$PWD/", "${HOME}/", "${PWD}/", "file:/", "/app/", "/data/", "/dev/", "/etc/",
    "/home/", "/mnt/",
    "/opt/", "/root/", "/run/", "/secrets/", "/srv/", "/tmp/", "/Users/", "/usr/", "/var/",
    "/vault/",
  ]
  private static let endings = [".txt", ".key", ".secret", ".pem", ".env", ".json", ".credential"]
  /// A run of so many letters and digits is random, and no word.
  private static let randomRun = 24

  static func matches(_ given: String) -> Bool {
    // `docker run --env-file` leaves the quotes in a value.
    let text = String(given.filter { $0 != "\"" && $0 != "'" }.map { $0 == "\\" ? "/" : $0 })
    if starts.contains(where: text.hasPrefix) || endings.contains(where: text.hasSuffix) {
      return true
    }
    let marks = text.filter { !$0.isLetter && !$0.isNumber }
    guard marks.contains("/"), marks.allSatisfy("/._-~ :@$%{}".contains) else { return false }
    let isAnchored =
      ["/", "./", "~/"].contains(where: text.hasPrefix) || text.dropFirst().hasPrefix(":/")
    if isAnchored, marks.contains(where: { $0 != "/" }) { return true }
    let words = text.split { !$0.isLetter && !$0.isNumber }
    if !isAnchored, marks.contains(" ") || words.contains(where: { $0.count >= randomRun }) {
      return false
    }
    let mixedCase = words.filter { $0.contains(where: { $0.isLowercase }) }
    return mixedCase.flatMap { $0.dropFirst() }.count(where: { $0.isUppercase }) <= 1
  }
}
