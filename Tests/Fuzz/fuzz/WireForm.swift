import BaseCrypto
import MLSCrypto

@testable import MLS

/// The types that come from others as bytes.
enum WireForm: String, CaseIterable, Sendable {
  case message, tree, commit, proposal, keyPackage, leaf, groupInfo, welcome, groupSecrets
  case preSharedKey, reInit, requiredCapabilities, externalSender

  /// Reads the bytes and writes the value again; nil: they are refused.
  func again(_ bytes: [UInt8]) -> [UInt8]? {
    func value<T: TLSCodable>(_: T.Type) -> [UInt8]? { (try? T(decoding: bytes))?.encoded }
    return switch self {
    case .message: (try? MLSMessage(decoding: bytes))?.encoded
    case .tree: (try? RatchetTree(.x25519Aes128Ed25519, decoding: bytes))?.encoded
    case .commit: value(Commit.self)
    case .proposal: value(Proposal.self)
    case .keyPackage: value(KeyPackage.self)
    case .leaf: value(LeafNode.self)
    case .groupInfo: value(GroupInfo.self)
    case .welcome: value(Welcome.self)
    case .groupSecrets: (try? GroupSecrets(decoding: Secret(bytes)))?.encoded.exposed
    case .preSharedKey: value(PreSharedKeyID.self)
    case .reInit: value(ReInit.self)
    case .requiredCapabilities: value(RequiredCapabilities.self)
    case .externalSender: value(ExternalSender.self)
    }
  }
}
