import Base
import Codec
import TestKit
import Testing

@Suite("Welcomes and GroupInfo as a relay reads them", .timeLimit(.minutes(10)))
struct MLSWelcomeTests {
  /// Of skytale-sdk 0.3.0, for one member.
  static let skytale = hex(
    """
    000100030001407620d6605efb8642931ffdc9b0f1f13c295086d72f759a702ebd82d882d65d6a70
    9c204034f67d257d92e00e52ac5579efa3a949ade748e847d5ad32881ff34e356f2c33f4c2615e45
    8202b9395e766f5d003ca0b38bfdfc609cb9b7088c36660f56d8680da18be9e8c2e87d1150819414
    146d05b9a1fb4250316b2a8d9fe5fa268e24750ebb7a133b324256d305e970736dd78b5d0b77bc74
    51f531634fd44152a88d6b3f34b048db32b74edbebeddd9cc24da3f7f783d768fe654cf0d1ca7d33
    28419d9435f86720d54abb39af1f24fa391cd8fff14bd48d6fd0c85fe076ff7f0df93552243c5f0f
    c0190d840d0755bf31160dccbecc4f2867b96b6af73ab330e7255f31c75ce52cf9c43fbae79ee7fd
    5c36ef19b21300fc95d46854c9d9ac8efc5bc9e3ed0f62a03daca1a1decdbc293fa24e6245c5a04c
    3b1d8bac38ae7a85f44786e44280c22e92c71874267b73f97df39a7a307e601beb426a510feec883
    6cb0c928597f51623ac05cbaa6ba43c7b06f9695dda58c478688efc5ce6e338609cbfc815ed596cc
    f08ad4603b917b111108f043361d12db18491ee0612a73c3cbfd5ff814f0b29885cd35a99c1dcfc7
    d2900e8b6efd4994fb33e0e7ddbe157382110e45d135dc34196da2b2ed2e6287818eb6f77d3db2d5
    3b4eb75d1ff9f75e9978aa9f14cef658b16eb9025e38a9d6e6615d9d38b3af18c280e9e348ad69f0
    61e1721bc06b4dbd0e10d0114f59a8e7509e17f9f347ad974179720804e04181923b503779e6886f
    7f5ceeee47cfc4d1991304248e18a60879b65d25fffe2001f3d0855aa8dee32e0df3c17b7475a44b
    833f44dd90583ce5a6e28cf58a8eebde7db9a22e126e7ef47e587704452f0fd228bac4666bb45327
    bef1cff326f5f25840ba9ca0d415b2b1520a9a8c057bb521d1d8911a64c5f5db75d07fcd969dd36b
    79420bdbc62bdbc1dc0e3282337448e8db9c8428b1e9d5436249458073d94224161fef8e1b758d12
    """)

  @Test("A Welcome of a published client names its joiner by the hash of the key package")
  func published() throws {
    let references = try #require(MLSWelcome.references(Self.skytale))
    #expect(references.count == 1 && references[0].count == 32)
    #expect(references[0].starts(with: [0xd6, 0x60, 0x5e, 0xfb, 0x86, 0x42, 0x93, 0x1f]))
  }

  @Test("A Welcome that is cut short or goes on, or that names nobody or somebody twice, is none")
  func damaged() {
    let good = GroupBytes.welcome(for: [GroupBytes.reference(1), GroupBytes.reference(2)])
    #expect(MLSWelcome.references(good) == [GroupBytes.reference(1), GroupBytes.reference(2)])
    for count in good.indices { #expect(MLSWelcome.references(Array(good[..<count])) == nil) }
    #expect(MLSWelcome.references(good + [0]) == nil)
    #expect(MLSWelcome.references(GroupBytes.welcome(for: [])) == nil)
    let twice = [GroupBytes.reference(1), GroupBytes.reference(1)]
    #expect(MLSWelcome.references(GroupBytes.welcome(for: twice)) == nil)
    #expect(MLSWelcome.references(GroupBytes.welcome(for: [[1, 2, 3]])) == nil)
    #expect(MLSWelcome.references(GroupBytes.groupInfo(epoch: 1)) == nil)
  }

  @Test("A GroupInfo tells its group and epoch")
  func groupInfo() {
    // The begin of one of rine-mls 0.1.1.
    let read = MLSGroupInfo.read(hex("0001000400010001026731000000000000000220a1a75c67"))
    #expect(read == MLSGroupInfo(group: Array("g1".utf8), epoch: 2))
    #expect(MLSGroupInfo.read(Array(GroupBytes.groupInfo(epoch: 1).prefix(18))) == nil)
    #expect(MLSGroupInfo.read(GroupBytes.welcome(for: [GroupBytes.reference(1)])) == nil)
  }
}
