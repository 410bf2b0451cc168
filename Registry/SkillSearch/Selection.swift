/// A set of skills, with a byte for each number so that loops over it need no branch.
struct Selection {
  /// 1 for a member, else 0.
  private(set) var marks: [UInt8]

  init(capacity: Int, _ lists: [[Posting]]) {
    var marks = [UInt8](repeating: 0, count: capacity)
    for list in lists {
      for posting in list { marks[posting.number] = 1 }
    }
    self.marks = marks
  }

  func contains(_ number: Int) -> Bool { marks[number] != 0 }

  func count(in list: [Posting]) -> Int {
    list.reduce(0) { $0 &+ Int(marks[$1.number]) }
  }

  mutating func insert(_ list: [Posting]) {
    for posting in list { marks[posting.number] = 1 }
  }

  mutating func subtract(_ list: [Posting]) {
    for posting in list { marks[posting.number] = 0 }
  }

  /// Keeps the members that are in any of the lists.
  mutating func keep(_ lists: [[Posting]]) {
    var retained = [UInt8](repeating: 0, count: marks.count)
    for list in lists {
      for posting in list { retained[posting.number] = marks[posting.number] }
    }
    marks = retained
  }
}
