import Testing

/// Public keys with a signature of "a message" and their peer ids, made by py-libp2p 0.8.1 (secp256k1, RSA) and openssl 3.0
/// (ECDSA).
struct KeyVector: Sendable, CustomTestStringConvertible {
  var name: String
  var key: String
  var signature: String
  var id: String
  var testDescription: String { name }

  static let all = [
    KeyVector(
      name: "secp256k1",
      key: "0802122102989c0b76cb563971fdc9bef31ec06c3560f3249d6ee9e5d83c57625596e05f6f",
      signature: "304402206ea54d6616865ea1da078d6e63fd3de866b7782e429acd5d8935cd390eb635f90220459e"
        + "4e439f8ee6bc92ae17bd40a4397150af81b32d1841b912bab87961657b14",
      id: "16Uiu2HAm5hPxT7s3TA2f4b4YjAPzS7yLRSgdj87ysDZ6NAXMiRuY"),
    KeyVector(
      name: "rsa",
      key: "080012a60230820122300d06092a864886f70d01010105000382010f003082010a0282010100e58a"
        + "dc6242e20c06527b90047e690ea6070c752dba2a755ccf197461b934170472936a86a853629e8b0f"
        + "4ca0746f324ce52f885ec9628593e3f17a2bb688bdfa6eb85133320bb31191795f88665f85586a19"
        + "ba2983b1136e3cbd7125fae373ebea7d9250ace237b46a5431a723c372b9a668d7ec3998df4214be"
        + "93e34bcf11bea954024fd1eab860d83b3b8dee0dc39e115b0fecddeeef42d8ebcc2dd4e428b49110"
        + "64ed0aec200e88482c36aeecec65f915081fac5e18726d3158f56136bd6900eeb75fa742d1cf025c"
        + "aa21b0a0a8ae02f1dd7deecf06f213cf4a19140725a55be1aec790b91dfd19d36e9eb00d0092fe7e"
        + "2ac7801613dee4151f84a20533410203010001",
      signature: "233716bc14d172faa94c8d4820adcb4d22c01fdacd70c3685ce26149e5bf93184ea54b429f05eee3"
        + "9108fde1c16782b7239add085d3b6331b1d1f076616c4ea516445159e94a600fa9766ea57011754e"
        + "c0f07366a65c485f2970380ca4deda03979e42abb2afd733d8b632819c458301c71c57ddbbddfe51"
        + "467199b3da118b58d44b86c034db491aaee325b51c3a7612f38e4f1dfbe09508e42f6089809c8f56"
        + "b9a3aa8fb882cee490c27dc9ea64c8e38d73e1025d59f5e9e9957881139c75f07b176f2fd0123f3b"
        + "f2e57a3e9c914f0cdccf5904491310b0e65103f7452f01e471b5620107ac767f1647660f1df15cb7"
        + "7038982a383716af146afd18a8d18a24",
      id: "QmNUJdyV3tQYt5Xp9u1S7aef49JzNxgBpCUKLmeA7hD9yW"),
    KeyVector(
      name: "ecdsa",
      key: "0803125b3059301306072a8648ce3d020106082a8648ce3d030107034200041d62bc1d6cf5b69585"
        + "43d7ad3877e6fcbd29e53db65e84845cf8cd2898cc481276a760196a7d4fedd300aa8f02a5080536"
        + "89bae89734f44595d423cf15634952",
      signature: "3045022100d1c84aa7f22b136a92da971c3814a18b950c9e165da872087524ad9f6fd100c102202d"
        + "58c96e0a2a85bb28a672bd4eec10b0dc2e604964e04ebc6bd7851688011118",
      id: "QmW8CDYFLXZQEPKWehmLjDjVjxxnpaPjq9VDWhBAWCDTCU"),
  ]
}
