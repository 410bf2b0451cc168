public import Base
public import ChannelMessages
internal import Codec
internal import Digest
public import Rights
public import SkillItems
internal import SkillRecords

/// The catalogue's items, indexed by rights, tags and words (docs/internals/catalogue.md).
///
/// An answer depends only on the items that its viewer may call, and not on the order in which they were put. The time that
/// a search takes does depend on the whole catalogue.
///
/// A search reads no record but those that it returns. The posting lists of the viewer's rights mark the visible skills.
/// One pass over each term's list counts its visible skills, and a second adds up the scores. A last pass over all numbers
/// keeps the best page. A change of workers touches no list, and a change of callers no list of words.
public struct SkillSearch: Sendable {
  private var numbers: NameMap<Int>
  /// By number. A free number has no item, and is in no posting list.
  private var items: [StoredItem?] = []
  /// By number, apart from the items so that a scan touches little memory.
  private var names: [String] = []
  private var sketches: [NameSketch] = []
  /// The hash of each name without its tenant and cluster, which namesakes share.
  private var skillHashes: [UInt64] = []
  /// By number: the value of `lastSerial` with which it was assigned, or `Int.max` while it is free.
  private var serials: [Int] = []
  private var lastSerial: Int = 0
  private var freeNumbers: [Int] = []
  private var labels = PostingLists<Label>()
  private var words = WordIndex()
  private var analyzer: Analyzer
  private var policies: PolicyFilter = PolicyFilter()
  /// The tenants and peers that are deleted or suspended. A node can learn of that before their items are removed.
  private var bannedOwners: Set<Label> = []

  /// `stem` removes the ending of a lower-case word, always in the same way. `seed` is a secret random number.
  public init(stem: @escaping @Sendable (String) -> String, seed: UInt64 = 0) {
    analyzer = Analyzer(stem: stem)
    numbers = NameMap(seed: seed)
  }

  public var count: Int { numbers.count }

  /// The item as it was put, whoever may see it.
  public func item(_ name: String) -> CatalogueItem? { storedItem(name)?.decoded() }

  public func storedItem(_ name: String) -> StoredItem? { numbers[name].flatMap { items[$0] } }

  // MARK: changes

  public mutating func receive(_ rights: RightsTable) {
    policies.rights = rights
    bannedOwners = Set(rights.bans.values.joined().lazy.compactMap(Label.init(ownerEndedBy:)))
  }

  /// Adds or replaces an item, and indexes only what has changed. An item without a valid name cannot be called, and is ignored.
  public mutating func put(_ item: CatalogueItem) {
    put(StoredItem(item), named: item.entry?.name ?? "")
  }

  /// The same without a copy. `name` is the item's own.
  public mutating func put(_ item: StoredItem, named name: String) {
    guard SkillName(name) != nil else { return }
    replace(numbers[name] ?? assignNumber(to: name), with: item)
  }

  public mutating func remove(_ name: String) {
    guard let number = numbers.remove(name) else { return }
    replace(number, with: nil)
    policies.receiveChange(of: name)
    names[number] = ""
    serials[number] = .max
    freeNumbers.append(number)
    invariant(count > 0 || labels.isEmpty && words.isEmpty, "an empty index has no postings")
  }

  private mutating func assignNumber(to name: String) -> Int {
    let number = freeNumbers.popLast() ?? items.count
    if number == items.count {
      invariant(number < Posting.numbers, "a skill's number fits in a posting")
      items.append(nil)
      names.append("")
      sketches.append(NameSketch([]))
      skillHashes.append(0)
      serials.append(0)
    }
    policies.receiveChange(of: name)
    lastSerial += 1
    serials[number] = lastSerial
    numbers[name] = number
    names[number] = name
    sketches[number] = NameSketch(name.utf8)
    skillHashes[number] = xxh64(utf8: SkillName(name)?.skill ?? name)
    return number
  }

  private mutating func replace(_ number: Int, with item: StoredItem?) {
    let old: CatalogueItem = exchange(&items[number], with: item)?.decoded() ?? CatalogueItem()
    let new: CatalogueItem = item?.decoded() ?? CatalogueItem()
    let hasSameText =
      old.entry?.signed?.record == new.entry?.signed?.record
      && old.entry?.exportDescription.bytes == new.entry?.exportDescription.bytes
    let hasSameLabels =
      old.entry?.callers == new.entry?.callers && old.entry?.exportTags == new.entry?.exportTags
      && old.denied.map(\.bytes) == new.denied.map(\.bytes)
      && old.agents.map(\.bytes) == new.agents.map(\.bytes)
    if hasSameText, hasSameLabels { return }

    let oldRecord = old.entry?.decodedRecord ?? SkillRecord()
    let newRecord = new.entry?.decodedRecord ?? SkillRecord()
    let oldLabels = Label.all(of: old, oldRecord)
    let newLabels = Label.all(of: new, newRecord)
    for label in oldLabels.subtracting(newLabels) { labels.remove(number, under: label) }
    for label in newLabels.subtracting(oldLabels) {
      labels.insert(Posting(number: number), under: label)
    }
    if hasSameText { return }

    if let entry = old.entry { words.remove(number, analyzer.frequencies(of: entry, oldRecord)) }
    if let entry = new.entry { words.insert(number, analyzer.frequencies(of: entry, newRecord)) }
  }

  // MARK: queries

  /// Throws the same `not_found` for a skill that the viewer may not call as for one that does not exist.
  public func entry(_ text: String, for viewer: Viewer) throws(Fault) -> CatalogueEntry {
    guard let name = SkillName(text) else { throw QueueName.fault(text) }
    guard let number = numbers[text], var entry = items[number]?.decoded().entry,
      !bannedOwners.contains(name.cluster.map(Label.peer) ?? .tenant(name.tenant)),
      policies.shows(text, workerCallers: entry.callers, to: viewer)
        ?? viewer.admittingLabels.contains(where: { labels.contains(number, under: $0) }),
      !labels.contains(number, under: .limited(viewer.tenant ?? ""))
        || viewer.patternLabels.contains(where: { labels.contains(number, under: $0) }),
      !viewer.denyingLabels.contains(where: { labels.contains(number, under: $0) }),
      viewer.reach.map({ $0.tenants.contains(name.tenant) || $0.names.contains(text) }) ?? true
    else { throw Fault(.notFound, "no skill \(text) is listed for this caller") }
    // Only a skill's own tenant learns who else may call it.
    if let tenant = viewer.tenant, tenant != name.tenant { entry.callers = [] }
    return entry
  }

  /// The names of all skills that the viewer sees, in no order.
  public mutating func visibleNames(to viewer: Viewer) -> [String] {
    let selection = visible(to: viewer)
    return names.indices.filter(selection.contains).map { names[$0] }
  }

  /// Takes time linear in the catalogue and in the postings of the query's terms. Throws `bad_request` and `too_large`.
  public mutating func search(_ query: CatalogueQuery, by viewer: Viewer) throws(Fault)
    -> CataloguePage
  {
    var run: SearchRun = try begin(query, by: viewer)
    while true {
      if let page = try advance(&run) { return page }
    }
  }

  /// Begins a search that `advance` finishes. The index may change meanwhile. Throws as `search` does.
  public mutating func begin(_ query: CatalogueQuery, by viewer: Viewer) throws(Fault) -> SearchRun
  {
    try query.check()
    let terms = analyzer.terms(ofQuery: query.words)
    let token = try PageToken.read(from: query, terms)
    var selection = visible(to: viewer)
    let statistics = token?.statistics ?? words.statistics(of: terms, among: selection)
    if !query.tenant.isEmpty { selection.keep([labels[.tenant(query.tenant)]]) }
    for (key, value) in query.tags { selection.keep([labels[.tag(key, value)]]) }
    let ownSkills = viewer.tenant.map { labels[.tenant($0)] } ?? []
    let partners = Set(query.trusted).filter { $0 != viewer.tenant }.flatMap { name in
      numbers[name].map { [Posting(number: $0)] } ?? labels[.tenant(name)]
    }
    let pattern = query.pattern.isEmpty ? nil : SkillPattern(query.pattern)
    let plainScores: [Float] = words.scores(for: terms, statistics)
    let scores = raising(ownSkills, toNamesakesAmong: partners, in: plainScores) {
      selection.contains($0) && pattern?.matches(names[$0]) != false
    }
    return SearchRun(
      query: query, viewer: viewer, statistics: statistics, pattern: pattern, selection: selection,
      own: Selection(capacity: items.count, [ownSkills]),
      trusted: Selection(capacity: items.count, [ownSkills, partners]), scores: scores,
      serial: lastSerial,
      ranking: Ranking(first: query.pageSize + 1, after: token?.cursor(for: viewer)))
  }

  /// Does one slice of a search, which reads up to `limit` names. Returns nil while more is left.
  public mutating func advance(_ run: inout SearchRun, names limit: Int = SearchLimits.sliceNames)
    throws(Fault) -> CataloguePage?
  {
    rank(&run, names: limit)
    if run.nextNumber < run.scores.count { return nil }
    let ranks: [Rank] = run.ranking.sorted()
    var page = CataloguePage()
    var bytes = 0
    for rank in ranks.prefix(run.query.pageSize) where bytes < SearchLimits.pageBytes {
      guard let entry = try? entry(rank.name, for: run.viewer) else {
        // The viewer has lost a result between two slices. In one piece, the search is sure to end.
        return try search(run.query, by: run.viewer)
      }
      bytes += entry.encodedSize
      page.hits.append(CatalogueHit(entry: entry, score: Double(rank.score)))
    }
    if page.hits.count < ranks.count {
      let last = ranks[page.hits.count - 1]
      let next = PageToken(last: (last.grade, last.name), statistics: run.statistics)
      page.nextPageToken = next.text(for: run.query)
    }
    return page
  }

  private mutating func visible(to viewer: Viewer) -> Selection {
    var visible = Selection(capacity: items.count, viewer.admittingLabels.map { labels[$0] })
    policies.apply(to: &visible, for: viewer, labels, names: names)
    let limited: [Posting] = labels[.limited(viewer.tenant ?? "")]
    if !limited.isEmpty {
      let admitted = Selection(capacity: items.count, viewer.patternLabels.map { labels[$0] })
      visible.subtract(limited.filter { !admitted.contains($0.number) })
    }
    for label in viewer.denyingLabels + bannedOwners { visible.subtract(labels[label]) }
    if let reach = viewer.reach {
      let named = reach.names.compactMap { numbers[$0] }.map { Posting(number: $0) }
      visible.keep(reach.tenants.map { labels[.tenant($0)] } + [named])
    }
    return visible
  }

  private func rank(_ run: inout SearchRun, names limit: Int) {
    let fixed: SearchRun = run
    let pairs: UInt64 = fixed.pattern?.parts.reduce(0) { $0 | NameSketch($1).pairs } ?? 0
    let lowestScore: Float = fixed.query.hasWords ? .leastNormalMagnitude : 0
    var ranking: Ranking = fixed.ranking
    var namesRead: Int = 0
    run.nextNumber = fixed.scores.count
    for number in fixed.nextNumber..<fixed.scores.count {
      let isOwn = fixed.own.contains(number)
      let grade = Rank.grade(isTrusted: fixed.trusted.contains(number), score: fixed.scores[number])
      let sketch = sketches[number]
      guard ranking.keys.contains(Rank.key(grade: grade, isOwn: isOwn, sketch)),
        sketch.pairs & pairs == pairs, fixed.scores[number] >= lowestScore,
        fixed.selection.contains(number), serials[number] <= fixed.serial
      else { continue }
      let rank = Rank(grade: grade, isOwn: isOwn, name: names[number])
      if ranking.accepts(rank), fixed.pattern?.matches(rank.name) != false { ranking.insert(rank) }
      namesRead += 1
      if namesRead == limit {
        run.nextNumber = number + 1
        break
      }
    }
    run.ranking = ranking
  }

  /// Gives each own match the score of its best namesake among the results, if that is higher. The own skill wins the tie.
  private func raising(
    _ own: [Posting], toNamesakesAmong partners: [Posting], in scores: [Float],
    isResult: (Int) -> Bool
  ) -> [Float] {
    if partners.isEmpty { return scores }
    var matches: [UInt64: Int] = [:]
    // The table is as small as the smaller side.
    let wanted: Set<UInt64>? =
      partners.count < own.count ? Set(partners.map { skillHashes[$0.number] }) : nil
    for skill in own
    where scores[skill.number] > 0 && wanted?.contains(skillHashes[skill.number]) != false {
      matches[skillHashes[skill.number]] = skill.number
    }
    var scores = scores
    for partner in partners where scores[partner.number] > 0 {
      guard let match = matches[skillHashes[partner.number]], isResult(partner.number) else {
        continue
      }
      scores[match] = max(scores[match], scores[partner.number])
    }
    return scores
  }
}

extension String {
  /// For comparisons: equal strings may have different bytes.
  fileprivate var bytes: [UInt8] { Array(utf8) }
}
