public import Base
internal import Glibc

extension AuditActor {
  /// Returns `actor` with a Unix user's number, and with the name if /etc/passwd has one.
  public static func adding(user: UInt32, to actor: String) -> String {
    adding("user", localName(of: user), to: adding("uid", "\(user)", to: actor))
  }

  /// `getpwuid` could wait for a directory server, and this runs on a loop.
  private static func localName(of user: UInt32) -> String? {
    guard let file = fopen("/etc/passwd", "re") else { return nil }
    defer { fclose(file) }
    return withUnsafeTemporaryAllocation(of: CChar.self, capacity: 4 << 10) { buffer in
      var entry: passwd = passwd()
      var found: UnsafeMutablePointer<passwd>?
      while let start = buffer.baseAddress,
        fgetpwent_r(file, &entry, start, buffer.count, &found) == 0
      {
        if entry.pw_uid == user { return String(cString: entry.pw_name) }
      }
      return nil
    }
  }
}
