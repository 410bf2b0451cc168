package import Base
package import BaseCrypto
internal import Digest
internal import DiskFiles
internal import Glibc
internal import Store

/// The folder reads and writes the files of a backup by relative paths, and follows no link below itself. All methods block.
package struct BackupFolder: Sendable {
  /// A file is read in pieces of this size.
  private static let pieceBytes: Int = 1 << 20
  /// These files have no secret, and are never encrypted.
  static let clearFiles: Set<String> = [BackupMark.fileName, BackupMark.manifestName]
  package let path: String
  /// All other files are encrypted to this key as they are written.
  private let recipient: RecoveryKey.Public?

  package init(_ path: String, encryptingTo recipient: RecoveryKey.Public? = nil) {
    self.path = path
    self.recipient = recipient
  }

  package func has(_ file: String) -> Bool {
    var facts: stat = stat()
    return lstat(path + "/" + file, &facts) == 0
  }

  /// Returns the files of a new checkpoint, without its lock.
  package func checkpointFiles() throws(Fault) -> [String] {
    var files: [String] = []
    for name in try Self.names(in: path) where name != "LOCK" {
      let isFolder: Bool = name == "db" || name == "runs"
      files += isFolder ? try Self.names(in: path + "/" + name).map { name + "/" + $0 } : [name]
    }
    guard files.contains("signing-keys.json") else {
      throw Fault(.damaged, "signing-keys.json is missing from the node's data directory")
    }
    guard files.count < BackupManifest.maximumFiles else {
      throw Fault(.tooLarge, "the store has \(files.count) files, more than a manifest can list")
    }
    return files
  }

  /// No folder of a checkpoint is empty, so an empty list means an error.
  private static func names(in folder: String) throws(Fault) -> [String] {
    let names: [String] = listDirectory(folder)
    if names.isEmpty { throw systemFault("list", folder) }
    return names.sorted()
  }

  // MARK: reading

  package func size(of file: String) throws(Fault) -> UInt64 {
    var facts: stat = stat()
    var walked: String = path
    let whole: String = try location(of: file)
    for name in file.split(separator: "/") {
      walked += "/" + name
      guard lstat(walked, &facts) == 0 else {
        throw errno == ENOENT
          ? Fault(.damaged, "\(whole) is missing") : systemFault("examine", walked)
      }
      guard facts.st_mode & S_IFMT == (walked == whole ? S_IFREG : S_IFDIR) else {
        throw Fault(.damaged, "\(walked) is a link, or another wrong kind of file")
      }
    }
    return UInt64(facts.st_size)
  }

  /// Returns at most `count` bytes, and none at the file's end.
  package func read(_ file: String, at offset: UInt64, count: Int) throws(Fault) -> [UInt8] {
    let whole: String = try location(of: file)
    let descriptor: Int32 = open(whole, O_RDONLY | O_CLOEXEC | O_NOFOLLOW)
    guard descriptor >= 0 else { throw systemFault("open", whole) }
    defer { close(descriptor) }
    var done: Int = 0
    let bytes: [UInt8] = [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
      repeat {
        done = pread(descriptor, buffer.baseAddress, count, off_t(clamping: offset))
      } while done < 0 && errno == EINTR
      filled = max(0, done)
    }
    guard done >= 0 else { throw systemFault("read", whole) }
    return bytes
  }

  /// Reads a whole file, and writes it to `copy` if that is given. `progress` gets the size of each piece.
  package func digest(
    _ file: String, copyingTo copy: BackupFolder? = nil,
    progress: (Int) throws(Fault) -> Void = { _ in }
  ) throws(Fault) -> BackupManifest.File {
    _ = try size(of: file)
    func next(_ offset: UInt64) throws(Fault) -> [UInt8] {
      let piece: [UInt8] = try read(file, at: offset, count: Self.pieceBytes)
      try progress(piece.count)
      return piece
    }
    guard let copy else { return try Self.drain(file, next) }
    return try copy.write(file, next)
  }

  /// Throws unless the file is the one that the manifest describes.
  package func check(
    _ file: BackupManifest.File, copyingTo copy: BackupFolder? = nil,
    progress: (Int) -> Void = { _ in }
  ) throws(Fault) {
    let found: UInt64 = try size(of: file.path)
    let subject: String = "\(path)/\(file.path) is damaged"
    guard found == file.bytes else {
      throw Fault(.damaged, "\(subject): it has \(found) bytes instead of \(file.bytes)")
    }
    guard try digest(file.path, copyingTo: copy, progress: { progress($0) }) == file else {
      throw Fault(.damaged, "\(subject): its SHA-256 differs from the manifest's")
    }
  }

  package func manifest() throws(Fault) -> BackupManifest? {
    guard has(BackupMark.manifestName) else { return nil }
    _ = try size(of: BackupMark.manifestName)
    let file: String = path + "/" + BackupMark.manifestName
    return try BackupManifest(
      decoding: readWhole(file, limit: BackupManifest.maximumBytes) ?? [], path: file)
  }

  // MARK: writing

  /// Makes and syncs a private file. `next` returns the bytes at an offset, and none at the end.
  /// The result describes the bytes on disk, which may be encrypted.
  package func write(
    _ file: String, _ next: (UInt64) throws(Fault) -> [UInt8]
  ) throws(Fault) -> BackupManifest.File {
    guard let recipient, !Self.clearFiles.contains(file) else { return try create(file, next) }
    guard let cipher = FileCipher(encrypting: file, to: recipient) else {
      throw Fault(.damaged, "the recovery key \(recipient.fingerprint) is invalid")
    }
    var encryptor: FileCipher.Encryptor = FileCipher.Encryptor(cipher)
    return try create(file) { _ throws(Fault) in try encryptor.next(from: next) }
  }

  private func create(
    _ file: String, _ next: (UInt64) throws(Fault) -> [UInt8]
  ) throws(Fault) -> BackupManifest.File {
    let whole: String = try location(of: file)
    let parent: String = path + "/" + file.split(separator: "/").dropLast().joined()
    if mkdir(parent, 0o700) == 0 { try syncDirectory(path) }
    let descriptor: Int32 = open(whole, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw systemFault("create", whole) }
    defer { close(descriptor) }
    let entry: BackupManifest.File = try Self.drain(file) { offset throws(Fault) in
      let piece: [UInt8] = try next(offset)
      var done: Int = 0
      while done < piece.count {
        let count: Int = piece[done...].withUnsafeBytes {
          Glibc.write(descriptor, $0.baseAddress, $0.count)
        }
        if count < 0, errno == EINTR { continue }
        guard count > 0 else { throw systemFault("write", whole) }
        done += count
      }
      return piece
    }
    guard fsync(descriptor) == 0 else { throw systemFault("sync", whole) }
    try syncDirectory(parent)
    return entry
  }

  package func write(_ file: String, bytes: [UInt8]) throws(Fault) -> BackupManifest.File {
    try write(file) { $0 == 0 ? bytes : [] }
  }

  package func write(_ file: String, secret: Secret) throws(Fault) -> BackupManifest.File {
    try write(file, bytes: secret.withUnsafeBytes { [UInt8]($0) })
  }

  package func write(_ manifest: BackupManifest) throws(Fault) {
    _ = try write(BackupMark.manifestName, bytes: manifest.encoded)
  }

  /// Notes in a new checkpoint that it gets a manifest, so that the manifest's loss is noticed. Returns the checkpoint's time.
  @discardableResult
  package func announceManifest() throws(Fault) -> Instant {
    guard var mark = try BackupMark(in: path) else {
      throw Fault(.damaged, "\(path)/\(BackupMark.fileName) is missing")
    }
    mark.hasManifest = true
    try mark.write(in: path)
    return mark.taken
  }

  static func drain(
    _ file: String, _ next: (UInt64) throws(Fault) -> [UInt8]
  ) throws(Fault) -> BackupManifest.File {
    let stream: Sha256Stream = Sha256Stream()
    var bytes: UInt64 = 0
    while case let piece = try next(bytes), !piece.isEmpty {
      stream.add(piece)
      bytes += UInt64(piece.count)
    }
    return BackupManifest.File(path: file, bytes: bytes, sha256: stream.finish())
  }

  private func location(of file: String) throws(Fault) -> String {
    guard BackupManifest.isSafe(file) else {
      throw Fault(.damaged, "\"\(file.prefix(100))\" is no valid name for a file of a backup")
    }
    return path + "/" + file
  }
}
