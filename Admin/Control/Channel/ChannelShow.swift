internal import AdminMessages
internal import Base
internal import Settings

enum ChannelShow: Command {
  static let form = CommandForm(
    "channel show", "Show a channel's size, MLS epoch and grants.",
    arguments: [CommandArgument("NAME")], options: [ChannelView.here],
    examples: ["posthouse channel show acme/ops/alerts"])

  static func run(_ call: Call) throws(Fault) {
    guard let channel = try ChannelFinder.one(call.word(0), call) else { return }
    call.renderer.show(
      .record(ChannelView.fields(channel), ChannelView.json(channel), name: channel.name))
  }
}
