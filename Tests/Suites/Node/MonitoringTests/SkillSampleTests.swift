import Monitoring
import Testing

@Suite("A sample of many skills") struct SkillSampleTests {
  @Test(
    "It stays small, names the heaviest and the labelled skills, and loses no figure",
    arguments: [1, 7, 999])
  func bounded(step: Int) {
    var sample = SkillSample(labelled: ["early", "late"], size: 10, zero: 0) { $0 += $1 }
    sample.add(1, weight: 0, of: "early")
    for index in 0..<1_000 {
      let weight = index * step % 1_000
      sample.add(1, weight: weight, of: "s\(weight)")
      #expect(sample.named.count <= 22)
    }
    sample.add(1, weight: 0, of: "late")
    sample.add(1, weight: 0, of: "s999")
    #expect(
      Set(sample.named.keys).isSuperset(of: (990..<1_000).map { "s\($0)" } + ["early", "late"]))
    #expect(sample.named["s999"]?.figures == 2)
    #expect(sample.named.values.reduce(sample.rest) { $0 + $1.figures } == 1_003)
  }
}
