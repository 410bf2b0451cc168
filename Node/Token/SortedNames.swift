internal import Base

/// Names in the order of their UTF-8. Appended unsorted while rows are loaded, then settled once.
struct SortedNames {
  private var names: [String] = []
  private var isSorted = true

  var count: Int { names.count }

  private static func precedes(_ a: String, _ b: String) -> Bool {
    a.utf8.lexicographicallyPrecedes(b.utf8)
  }

  mutating func append(_ name: String) {
    names.append(name)
    isSorted = false
  }

  mutating func sortLoaded() {
    if !isSorted { names.sort(by: Self.precedes) }
    isSorted = true
  }

  /// The first place whose name is not before `name`.
  func place(of name: String) -> Int {
    invariant(isSorted, "names are looked up before they are sorted")
    return names.indices.partitionPoint { !Self.precedes(names[$0], name) }
  }

  private func holds(_ name: String, at place: Int) -> Bool {
    place < names.count && names[place].utf8.elementsEqual(name.utf8)
  }

  mutating func insert(_ name: String) {
    let place = place(of: name)
    if !holds(name, at: place) { names.insert(name, at: place) }
  }

  mutating func remove(_ name: String) {
    let place = place(of: name)
    if holds(name, at: place) { names.remove(at: place) }
  }

  mutating func removeAll() {
    names.removeAll()
    isSorted = true
  }

  /// Up to `limit` names from this place on.
  func page(from place: Int, limit: Int) -> [String] {
    Array(names.dropFirst(max(place, 0)).prefix(limit))
  }

  /// Up to `limit` names after `after` that begin with `prefix`.
  func list(prefix: String, after: String, limit: Int) -> [String] {
    var place = place(of: prefix)
    if !after.isEmpty {
      let next = self.place(of: after)
      place = max(place, holds(after, at: next) ? next + 1 : next)
    }
    var out: [String] = []
    while place < names.count, out.count < limit, names[place].utf8.starts(with: prefix.utf8) {
      out.append(names[place])
      place += 1
    }
    return out
  }
}
