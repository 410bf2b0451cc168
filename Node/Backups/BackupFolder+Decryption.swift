package import Base
internal import DiskFiles
internal import Store

// These methods read a backup that is encrypted to a recovery key.
extension BackupFolder {
  /// The key that the database here is encrypted to, by the header of one file. It serves where no manifest does.
  package var encryptedTo: RecoveryKey.Public? {
    guard (try? size(of: "db/CURRENT")) != nil else { return nil }
    return (try? read("db/CURRENT", at: 0, count: FileCipher.headerBytes))
      .flatMap(FileCipher.recipient)
  }

  /// Returns the files that a damaged backup still has.
  package func remainingFiles() -> [String] {
    listDirectory(path).filter { !BackupMark.notCopied.contains($0) }.flatMap { name -> [String] in
      guard ["db", "runs", "certificates"].contains(name) else { return [name] }
      return listDirectory(path + "/" + name).map { name + "/" + $0 }
    }.filter { (try? size(of: $0)) != nil }.sorted()
  }

  /// Decrypts a file, writes it to `copy` if that is given, and returns its size.
  /// `salvages` accepts damaged chunks, and leaves out a file that has lost its header.
  package func decrypt(
    _ file: String, with key: RecoveryKey, into copy: BackupFolder?, salvages: Bool,
    progress: (Int) -> Void
  ) throws(Fault) -> UInt64 {
    if Self.clearFiles.contains(file) { return try digest(file, copyingTo: copy).bytes }
    _ = try size(of: file)
    let damage: Fault = Fault(.damaged, "\(path)/\(file) is damaged: it cannot be decrypted")
    let header: [UInt8] = try readFully(file, at: 0, count: FileCipher.headerBytes)
    guard let cipher = FileCipher(decrypting: file, header: header, with: key) else {
      if salvages { return 0 }
      throw damage
    }
    var index: UInt64 = 0
    var isFinished: Bool = false
    func next(_: UInt64) throws(Fault) -> [UInt8] {
      if isFinished { return [] }
      let offset: UInt64 = UInt64(header.count) + index * UInt64(FileCipher.sealedChunkBytes)
      let chunk: [UInt8] = try readFully(file, at: offset, count: FileCipher.sealedChunkBytes)
      let opened: [UInt8]? = cipher.open(chunk, index: index)
      guard opened != nil || salvages else { throw damage }
      let plain: [UInt8] = opened ?? cipher.salvage(chunk, index: index)
      index += 1
      isFinished = chunk.count < FileCipher.sealedChunkBytes
      progress(plain.count)
      return plain
    }
    guard let copy else { return try Self.drain(file, next).bytes }
    return try copy.write(file, next).bytes
  }

  /// Returns fewer than `count` bytes only at the file's end.
  private func readFully(_ file: String, at offset: UInt64, count: Int) throws(Fault) -> [UInt8] {
    var bytes: [UInt8] = []
    while bytes.count < count {
      let piece: [UInt8] = try read(
        file, at: offset + UInt64(bytes.count), count: count - bytes.count)
      if piece.isEmpty { break }
      bytes += piece
    }
    return bytes
  }
}
