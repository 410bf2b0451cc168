internal import Base

/// A secret that the command which made it shows, and nothing later can.
struct OnceShown {
  /// `API key`.
  var what: String
  var text: String
  /// `-o name` prints the secret itself.
  var isName: Bool

  init(_ what: String, _ text: String, isName: Bool = false) {
    self.what = what
    self.text = text
    self.isName = isName
  }
}

extension Call {
  /// Shows a view with a secret in it. When it cannot be written, `takingBack` ends what the secret opens, and says so in
  /// a few words; where that is impossible or fails, the secret goes to stderr. Throws `output_lost` in both cases.
  func show(
    _ view: View, once: OnceShown, takingBack: (() throws(Fault) -> String)?
  ) throws(Fault) {
    renderer.show(view)
    var lost = renderer.flush()
    // The name is all that scripts want on stdout; the secret is for whoever called them.
    if lost == nil, renderer.form == .name, !once.isName,
      !renderer.tell("\(once.what), shown this once: \(once.text)")
    {
      lost = .lost("-o name shows it on stderr, which is closed")
    }
    guard let lost else { return }
    let why =
      switch lost {
      case .readerGone: "its reader has ended"
      case .lost(let why): why
      }
    let sentence = "the \(once.what) could not be written (\(why))"
    var problem = ""
    if let takingBack {
      do throws(Fault) {
        throw Fault(.outputLost, "\(sentence), so \(try takingBack())")
      } catch {
        if error.code == .outputLost { throw error }
        problem = ", nor taken back (\(error))"
      }
    }
    throw Fault(.outputLost, "\(sentence)\(problem); here it is, this once: \(once.text)")
  }
}

extension Renderer {
  /// The same in every form: help.
  func show(plain text: String) { out(text) }

  /// A line on stderr that must arrive; false when it did not.
  func tell(_ text: String) -> Bool {
    clearProgress()
    return terminal.put(error: Printable.text(text) + "\n")
  }

  /// Throws when output was lost. That a reader has enough is no failure: `posthouse channel ls | head`.
  func checkOutput() throws(Fault) {
    guard case .lost(let why)? = flush() else { return }
    throw Fault(.outputLost, "the command ran, but its output could not be written: \(why)")
  }
}
