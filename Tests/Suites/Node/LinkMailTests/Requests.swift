import Base
import Engine
import LinkMail

extension LinkMail {
  static func publish(_ id: SessionID, channel: UInt32, _ publication: Publication) -> LinkMail {
    .request(id, channel: channel, .publish(publication))
  }

  static func subscribe(
    _ id: SessionID, channel: UInt32, start: Start, follow: Bool, limit: UInt64, token: UInt64
  ) -> LinkMail {
    .request(
      id, channel: channel,
      .subscribe(SubscribeRequest(start: start, follow: follow, limit: limit, token: token)))
  }

  static func unsubscribe(_ id: SessionID, channel: UInt32) -> LinkMail {
    .request(id, channel: channel, .unsubscribe)
  }
}
