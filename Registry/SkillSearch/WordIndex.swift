/// BM25's statistics of a collection. The collection is the skills that one viewer sees, so scores reveal no others.
struct Statistics {
  var skills: UInt32 = 0
  var totalLength: UInt64 = 0
  /// For each of the query's terms, the skills that have it. None exceeds `skills`.
  var skillsWithTerm: [UInt32] = []

  /// The form of the inverse document frequency that stays positive for a term that most skills have.
  func weight(ofTerm index: Int) -> Float {
    Float(Self.logarithm((Double(skills) + 1) / (Double(skillsWithTerm[index]) + 0.5)))
  }

  /// The natural logarithm by the series of 2 artanh. Unlike libm's, it is the same on all nodes, as page tokens require.
  private static func logarithm(_ value: Double) -> Double {
    let ratio = (value.significand - 1) / (value.significand + 1)
    var power = ratio
    var sum = 0.0
    for divisor in stride(from: 1.0, through: 19, by: 2) {
      sum += power / divisor
      power *= ratio * ratio
    }
    return 2 * sum + Double(value.exponent) * 0.693_147_180_559_945_3
  }
}

/// The terms of all skills, scored by Okapi BM25 a term at a time.
struct WordIndex {
  /// The customary values: how soon a repeated term saturates, and how much a long text is discounted.
  private static let k1: Float = 1.2
  private static let b: Float = 0.75

  private var postings = TermPostings()
  /// By number: the sum of a skill's frequencies.
  private var lengths: [UInt16] = []

  var isEmpty: Bool { postings.isEmpty }

  /// `number` is a free one, or the next after the highest.
  mutating func insert(_ number: Int, _ frequencies: [Term: Int]) {
    if number == lengths.count { lengths.append(0) }
    lengths[number] = UInt16(clamping: frequencies.values.reduce(0, +))
    for (term, frequency) in frequencies {
      postings.insert(Posting(number: number, frequency: frequency), under: term)
    }
  }

  mutating func remove(_ number: Int, _ frequencies: [Term: Int]) {
    for term in frequencies.keys { postings.remove(number, under: term) }
  }

  func statistics(of terms: QueryTerms, among visible: Selection) -> Statistics {
    var statistics = Statistics()
    for (mark, length) in zip(visible.marks, lengths) {
      statistics.skills &+= UInt32(mark)
      statistics.totalLength &+= UInt64(mark) &* UInt64(length)
    }
    statistics.skillsWithTerm = terms.all.map { UInt32(visible.count(in: postings[$0])) }
    return statistics
  }

  /// Returns the score of every number; 0: the skill does not match.
  func scores(for terms: QueryTerms, _ statistics: Statistics) -> [Float] {
    var scores = [Float](repeating: 0, count: lengths.count)
    let base = Self.k1 * (1 - Self.b)
    let slope = Self.k1 * Self.b * Float(statistics.skills) / Float(max(statistics.totalLength, 1))
    for (index, term) in terms.all.enumerated() where statistics.skillsWithTerm[index] > 0 {
      let weight = statistics.weight(ofTerm: index) * (Self.k1 + 1)
      let isMatching = index < terms.matching.count
      for posting in postings[term] where isMatching || scores[posting.number] > 0 {
        let damping = base + slope * Float(lengths[posting.number])
        scores[posting.number] += weight * posting.frequency / (posting.frequency + damping)
      }
    }
    return scores
  }
}
