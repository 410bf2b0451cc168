// The C interface of libposthouse_agent.so: encrypted calls and channels for agents in any language.
// SPDX-License-Identifier: Apache-2.0
//
// A request returns a ticket at once, and the library's threads do the work. Each ticket has one answer, which the library
// holds until posthouse_wait or posthouse_places takes it, or posthouse_cancel gives it up.
//
// Any thread may call any function. Arguments are copied before the function returns. Text is UTF-8, and integers in byte
// layouts are little-endian. The library must not be unloaded, nor used in the child of a fork. A later version only adds
// functions, methods and fields.
#ifndef POSTHOUSE_H
#define POSTHOUSE_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#define POSTHOUSE_VERSION 9

/// Returns the version of the library's interface. It must be at least POSTHOUSE_VERSION.
int32_t posthouse_version(void);

// --- Requests

/// Begins a method and returns its ticket, which is positive. `json` is an object with the method's fields; `data` may be NULL.
///
/// Fields in brackets are optional, DATA stands for the bytes, and times are seconds. A method without a `timeout` waits out an
/// outage of the relay until it is cancelled. A `sequence` has 64 bits, so do not read it as a double. A request may also
/// give it as a string of digits.
///
///     method            fields                                          answer
///     locate            url [api_key] [authority] [identity]            relay, registry
///     agent             api, identity, directory [relay] [api_key]      agent, peer_id, directory, fingerprint
///                       [authority] [registry] [contact] [nearest]
///                       [quic] [tells_reading] [skill_secret]
///                       [requires_verified] [key_update_seconds]
///                       [registration]: open, tenant or private
///                       [trusted_roots] [distrusted] [replay_window]
///                       [skill_secret_file] [skill_secret_origin]
///                       [warns_on_stderr] [locate]
///                       [carrier]: auto, http2 or websocket
///     credential        credential or credential_file                   tenant, agent, identity, skills, fingerprint,
///                                                                       root_fingerprint, generation, expires, url,
///                                                                       signs_in, watched_file, DATA: the secret line
///     current_credential
///                       agent [after]                                   the same, of the credential in use
///     skill_secret      skill_secret_file                               DATA: the secret
///     events            waits for log lines of all agents               events: level, agent, text
///     token_requests    waits until agents need an issuer's token       events: source, request
///     token_answer      request, and token or error
///     close_port        port
///
/// In place of `api_key`, `locate` and `agent` take a `tenant` with a `token_file`, or with a `token_source`: a number of the
/// program's choice, which `token_requests` gives back as `source`.
///
/// Since version 7 both take a `credential` (its line) or a `credential_file`. Every other field is then optional, and wins over
/// the credential. Without a `directory` the state is in memory, and
/// channels are refused. In the answer of `credential`, `agent` may be a pattern, and `identity` is then empty; `expires` is
/// Unix time; `signs_in` says whether it has an API key or names a token's file.
///
/// Since version 8 an agent adopts the renewals of its `credential_file`. A program that passes the line from the answer of
/// `credential` also passes that answer's `watched_file`, which is empty for a pipe. `current_credential` waits while the
/// fingerprint is `after`.
///
/// `locate` waits up to 30 seconds for the relay. To open an agent while the relay may be down, call `agent` without a `relay`.
/// It asks the token API, and fails if an answer proves a wrong key, certificate or address. If no server answers, it succeeds
/// within two seconds with a warning, and calls wait for the relay. With the flag `locate`, `agent` returns at once and finds a
/// missing `relay` or `registry` later; `await_relay` then does that check. `carrier` defaults to POSTHOUSE_CARRIER.
/// All three exist since version 8.
///
/// `trusted_roots` is "TENANT=FINGERPRINT,...", and `distrusted` is "FINGERPRINT,...". A program that makes up the
/// `skill_secret` itself sets `skill_secret_origin` to "generated", and to "stored" in later runs. Without `warns_on_stderr`,
/// warnings also go to standard error until the program first asks for `events`.
///
/// With the field `agent`:
///
///     connection                                                        state, address, error, code, kind, carrier
///     await_relay
///     current_relay                                                     address
///     tenant            [timeout]: 30 seconds by default                tenant
///     channels                                                          channels
///     create            name [replace]                                  channel, name
///     open              name                                            channel, name
///     join              name, token [secret] [timeout]                  channel, name
///     key_package                                                       DATA
///     welcome           name, DATA                                      channel, name
///     offer_packages    [public]
///     join_added        name [timeout]                                  channel, name
///     next_offer                                                        offer, channel, name, peer_id; or end
///     accept            offer [timeout]                                 channel, name
///     decline           offer
///     register          skills: id, description, tags; [description]
///                       [optional]: a registry that is off or does
///                       not answer within a second is no error;
///                       the attempts go on in the background
///     unregister
///     discover          skill [tags] [limit]                            agents: peer_id, name, description, skills, relay,
///                                                                       contact
///     search            [words] [pattern] [tags] [tenant] [limit]       skills, next_page_token, incomplete (or null)
///                       [page_token] [include_registry] [timeout]
///     describe          name [timeout]                                  the fields of one skill
///     trust             name, tenant, fingerprint
///     trust_skill       skill, fingerprint
///     trust_tenant      tenant, fingerprint: of its root
///     distrust          fingerprint
///     open_port         [version]                                       port, fd
///     close_agent       [timeout] for posted messages
///
/// `search` and `describe` exist since version 7. A skill in their answers has name (the one to call), tenant, skill,
/// description, tags, version, examples, has_schema, input_schema and output_schema (JSON values from `describe`, else null),
/// workers, regions (workers by region), callers, fingerprint, verified, score, kind and peer_id. The kind is "skill", or
/// "agent" for an entry of the registry, which has a peer_id and cannot be called. The `registry` of `locate` and `agent` may
/// be "off". Give `agent` the flag `registry_is_located` with an address from `locate`: `discover` then waits only a second
/// for a registry that has never answered.
///
/// With the field `channel`:
///
///     send              DATA [durability]: written or synced            sequence
///     next              acknowledges all earlier messages               sequence, sender, member, DATA; or end
///     readers           sequence                                        read, telling, others
///     wait_for_readers  sequence [count] [timeout] [unbounded]          read, telling, others
///     invite            [max_uses] [ttl]                                token
///     invite_verified   [tenant] [role] [max_uses] [ttl]                token, secret
///     invite_agent      peer_id, name, contact [timeout]
///     add               DATA [tenant] [role] [fingerprint]              DATA: the Welcome for that key package
///     add_agent         name [tenant] [role] [fingerprint]
///     members                                                           members: their labels
///     roster                                                            members
///     member_events     [after] [timeout]                               events: number, kind, member, detail
///     protection                                                        enforces_roles, requires_verified, older_members
///     require_verified
///     set_role          member, role: admin or member
///     verify            member, fingerprint
///     remove            member
///     rotate
///     leave
///     close_for_all
///     close             [timeout] for posted messages
///
/// `authority` is a file of CA certificates. A `key_update_seconds` of 0 means never. A member in a request is its label. In an
/// answer it is null, or has tenant (or null), name, label, key (hex), fingerprint, role, is_verified and enforces_roles.
int64_t posthouse_call(const char *method, const char *json, const uint8_t *data, size_t count);

enum { POSTHOUSE_PENDING = 0, POSTHOUSE_DONE = 1, POSTHOUSE_FAULT = 2 };

/// Waits at most `milliseconds` for an answer, and returns one of the values above. An unknown ticket is pending for ever.
///
/// The answer is put into `*out`, for posthouse_free: the length of a JSON object (4 bytes), the object without a NUL, then the
/// data. A fault's object has kind, code, message and remedy.
///
/// Ticket 0 lets one thread of a process wait for all requests. Its answer is {"tickets": [...]}: those that have ended since
/// the last wait for ticket 0.
int32_t posthouse_wait(int64_t ticket, int32_t milliseconds, uint8_t **out, size_t *count);

/// Wakes an event loop; `number` is the ticket or the port. It runs on any thread, with a lock of the library held: it must
/// neither block nor call the library.
typedef void (*posthouse_callback)(void *context, int64_t number);

/// Calls `callback` once when the ticket has its answer, and at once if it has. It replaces the ticket's earlier callback, and
/// does not run after posthouse_cancel has returned. Since version 6.
void posthouse_notify(int64_t ticket, posthouse_callback callback, void *context);

/// Gives a request up; it may have had its effect. Do not cancel a request for messages while the channel is open: it may have
/// taken some.
void posthouse_cancel(int64_t ticket);

/// Frees an answer or a port's events. Accepts NULL.
void posthouse_free(uint8_t *out);

// --- Messages in bulk (since version 2)

/// The method `send`, in the order of the calls. The caller bounds how many have no answer yet.
int64_t posthouse_post(int64_t channel, const uint8_t *data, size_t count, int32_t synced);

/// Takes the answers of posted messages up to the first that waits or has failed. Writes their sequence numbers to `places`,
/// and returns how many.
int32_t posthouse_places(const int64_t *tickets, int32_t count, int64_t *places);

/// Requests the next 1 to `most` messages. The answer is {"end": true} once the channel is closed. Otherwise its data has, for
/// each message, the sequence number (8 bytes), the sender's label and the payload, both behind their length (4 bytes).
/// The fault `messages_lost` stands among the messages and counts as one. Since version 3.
int64_t posthouse_take(int64_t channel, int32_t most);

/// posthouse_take with other data: the sequence number (8 bytes), the lengths of the origin and of the payload (4 bytes each),
/// the origin, the payload. An origin is {"sender": ..., "member": ...}; an empty one repeats the one before. Since version 4.
int64_t posthouse_take_with_members(int64_t channel, int32_t most);

/// Acknowledges the oldest `count` messages that were taken. All others come again after a close or a crash.
void posthouse_read(int64_t channel, int32_t count);

/// Acknowledges all messages that were taken, then does what posthouse_take does.
int64_t posthouse_messages(int64_t channel, int32_t most);

// --- Ports: calls of skills (since version 5), and messages of channels (since version 9)
//
// A port carries frames: commands to the library, and events back. The `fd` of `open_port` is readable while events wait; do not
// read or close it. Call `close_port` after `close_agent`.
//
// A frame is a handle (8 bytes), the lengths of its fields and of its data (4 bytes each), its code, a piece's form and whether
// the piece is the last (1 byte each), the fields, the data. Fields are text with a NUL between them; missing ones are empty.
// Times are whole milliseconds, flags 0 or 1, and a queue is "tenant/skill". The program numbers its calls, probes, workers,
// posts and receives from 1. A lease, which is a call at its worker, has a negative handle.
//
// Events have the fields of the `version` that `open_port` was given: pass POSTHOUSE_VERSION. The default is 6. A newer event
// only follows a newer command.
//
// The simplest worker sends only SERVE. It is never treated as stalled, and a call whose lease is lost stops counting against its
// concurrency at once. Its END on a lease means that the call has not begun, so once the handler has started, it sends RETRY.
//
// To get stall detection, backoff and attempt timeouts, a worker sends SUPERVISE too. It reads events in the loop that starts
// its handlers, ignores HEARTBEAT, and calls posthouse_port_begin before each handler. When the handler has ended, the worker
// sends its last piece, FAIL, RETRY or END, even after a FAILED event. It checks a LEASE's answer against `answer_schema` before
// the handler runs.

enum { POSTHOUSE_FRAME_HEAD_BYTES = 19, POSTHOUSE_PIECE_BYTES = 1 << 20 };

// Generated by ops/dev/regen from Proto/port.json. Do not edit.

/// The codes of the frames that a program sends.
enum posthouse_command {
  /// Begins a call. The request's pieces follow.
  ///    0 queue              text     The skill to call.
  ///    1 mode               mode     What the caller does with the result.
  ///    2 timeout            time     The time until the call's deadline.
  ///    3 key                text     The idempotency key, or empty.
  ///    4 traceparent        text     W3C Trace Context.
  ///    5 tracestate         text     W3C Trace Context.
  ///    6 wait               time     The time that the program waits, or 0 for until the deadline. Since version 7.
  ///    7 delay              time     The time before the call may run. The timeout counts from its end. Since version 7.
  ///    8 affinity           text     Calls with one affinity key go to one replica. At most 1 KiB. Since version 7.
  ///    9 group              text     Like affinity, and the calls run one at a time, in order. Since version 7.
  ///   10 is_strict          flag     Another request under the same key fails with key_reused. Since version 7.
  ///   11 parent             handle   The lease, of any port, whose handler makes this call, or 0. Since version 7.
  ///   12 attempts           integer  The caller's own limit of attempts, or 0. The skill's limit holds if that is lower. Since
  ///                                  version 8.
  ///   13 reports_loss       flag     If the main queue loses the call, it fails with call_lost and is not submitted again.
  ///                                  Since version 8.
  ///   14 answers_questions  flag     The handler may ask. Otherwise its question fails the call. Since version 8.
  ///   15 baggage            text     W3C Baggage. Since version 8.
  ///   16 worker             text     The address of the only worker that may run the call, or empty. If that worker is gone,
  ///                                  the call fails with worker_gone. Since version 8.
  ///   17 is_control         flag     The call takes one of the worker's control slots, if it has any. Since version 8.
  ///   18 reports_worker     flag     WORKER precedes each attempt's pieces, also for readers by FOLLOW. Once the call asks, it
  ///                                  is addressed to that worker. Since version 8.
  ///   19 user               text     The user for whom the agent calls, or empty. At most 512 bytes, without control
  ///                                  characters or U+FFFD. Since version 8.
  ///   20 is_per_user        flag     The key, the group and the affinity key are the user's own. Since version 9.
  ///   21 has_users_group    flag     With is_per_user: the program has made the group or the affinity key the user's own.
  ///                                  Since version 9.
  ///   22 is_child           flag     The call is a child of `parent`. The key, the user and is_per_user are those of the event
  ///                                  CHILD. Since version 9.
  ///   23 replays            flag     The key replays any outcome of a call that may have started, or was cancelled. Nodes
  ///                                  before 0.5.0 ignore it. Since version 9.
  POSTHOUSE_COMMAND_CALL = 1,
  /// Asks about a queue. QUEUE answers.
  ///    0 queue              text     The skill.
  ///    1 timeout            time     The time to wait for the relay.
  ///    2 cancel_key         text     The idempotency key of a call to cancel first, or empty.
  POSTHOUSE_COMMAND_PROBE = 2,
  /// Starts a worker. The agent needs a `credential` or a `skill_secret`.
  ///    0 queue              text     The skill to serve.
  ///    1 concurrency        integer  The number of calls at a time.
  ///    2 attempts           integer  The number of attempts before a call becomes a dead letter.
  ///    3 lease              time     The time without a renewal before a call is redelivered.
  ///    4 keep               time     The time for which the result of a call with a key is stored.
  ///    5 idle_life          time     The time after which an unused queue is deleted, or 0 for never.
  ///    6 requires_verified  flag     Only verified callers are served. An empty field means 1. With a credential, see
  ///                                  SUPERVISE.
  ///    7 callers            texts    The other tenants that may call.
  POSTHOUSE_COMMAND_SERVE = 3,
  /// The next piece of a call's request or a lease's result. Stay within 4 MiB of what is stored.
  ///    0 is_error           flag     With a result's last piece: the caller gets the result, but the relay counts a failure.
  ///                                  Since version 7.
  POSTHOUSE_COMMAND_ADD = 4,
  /// The program is done with a piece. Send one for each but the last: it is the flow control.
  POSTHOUSE_COMMAND_TAKE = 5,
  /// Gives up a call or a post, gives back a lease, or stops a worker.
  ///    0 grace              time     The time that a worker's running calls get.
  POSTHOUSE_COMMAND_END = 6,
  /// Has the lease's call attempted again.
  ///    0 after              time     The pause before the next attempt, or 0 for the backoff.
  ///    1 is_uncounted       flag     The attempt does not count against the limit. Since version 7.
  ///    2 pauses_skill       flag     No call of the skill starts during `after`, which is required, or for an hour if that is
  ///                                  less. Since version 8.
  POSTHOUSE_COMMAND_RETRY = 7,
  /// Directly follows SERVE, with its handle and in the same posthouse_port_send. The program then calls
  /// posthouse_port_begin before it decodes a request or starts a handler. A lease that has begun holds its slot, also
  /// after FAILED, until the program sends its last piece, FAIL, RETRY or END. While the program takes no events, the
  /// worker gets no calls. Since version 7.
  ///    0 backoff_initial    time     The pause before the first retry, or 0 for the queue's backoff.
  ///    1 backoff_percent    integer  Each pause as a percentage of the one before: at least 100.
  ///    2 backoff_maximum    time     The longest pause.
  ///    3 attempt_timeout    time     The time that one attempt may run, or 0 for no limit.
  ///    4 stalls_to_stderr   flag     A stall is also logged to stderr, for a program that reads its log in the stalled loop.
  ///    5 allows_unverified  flag     An agent with a credential serves unverified callers too, unless SERVE forbids it.
  ///    6 checks             text     Describes the program's checks beside the input schema, such as a size limit. A refused
  ///                                  call is offered to a worker with another text. Since version 8.
  ///    7 has_abort_hook     flag     The program gets a LEASE with abort_code for each call with a saved state that has not
  ///                                  succeeded. Since version 9.
  POSTHOUSE_COMMAND_SUPERVISE = 8,
  /// Ends a lease with an error, whose message is the data (the caller gets 8 KiB). With is_refusal, or before
  /// posthouse_port_begin, it is a refusal, which is not stored as an idempotency key's result. Since version 7.
  ///    0 code               text     too_large, invalid_request (never retried), or empty for call_failed.
  ///    1 error_type         text     The name of the error's type.
  ///    2 error_data         text     A JSON value of at most 64 KiB, or empty.
  ///    3 is_retryable       flag     Unless this is the last attempt, the call is retried after the backoff.
  ///    4 is_refusal         flag     The request has failed a check, and no handler has seen it. Since version 8.
  POSTHOUSE_COMMAND_FAIL = 9,
  /// Reports a lease's progress: a piece of at most 4 KiB. The newest report replaces the others. Since version 7.
  POSTHOUSE_COMMAND_PROGRESS = 10,
  /// Reads the result of a call, and never starts it. The events are those of CALL; an unknown key fails with
  /// not_found. Since version 7.
  ///    0 queue              text     The skill.
  ///    1 key                text     The call's idempotency key.
  ///    2 wait               time     The time that the program waits, or 0 for no limit.
  ///    3 mode               mode     COLLECT, STREAM or EVENTS.
  ///    4 after              text     With EVENTS: the cursor of the last piece that the program has, or empty. RESTART comes
  ///                                  first if another attempt has replaced that result. Since version 8.
  ///    5 user               text     The user whose own the key is, or empty. Since version 9.
  ///    6 parent             handle   The lease whose child the call is, or 0. Since version 9.
  POSTHOUSE_COMMAND_FOLLOW = 11,
  /// Asks how far a call has come. STATUS answers. Since version 7.
  ///    0 queue              text     The skill.
  ///    1 key                text     The call's idempotency key.
  ///    2 wait               time     The time that the program waits, or 0 for no limit.
  ///    3 user               text     The user whose own the key is, or empty. Since version 9.
  POSTHOUSE_COMMAND_STATUS = 12,
  /// Cancels a call, unless it has ended. CANCELLED answers. Since version 7.
  ///    0 queue              text     The skill.
  ///    1 key                text     The call's idempotency key.
  ///    2 wait               time     The time that the program waits, or 0 for no limit.
  ///    3 user               text     The user whose own the key is, or empty. Since version 9.
  POSTHOUSE_COMMAND_CANCEL = 13,
  /// Gives the skill's record for the catalogue. It directly follows SERVE or SUPERVISE, with its handle and in the
  /// same posthouse_port_send. Without it a skill is listed by its name alone, unless it has an idle life. The program
  /// checks requests itself, with posthouse_schema_check. Since version 7.
  ///    0 description        text     The skill's description.
  ///    1 version            text     The skill's version, in any form.
  ///    2 tags               text     A JSON object of strings, or empty.
  ///    3 examples           text     Example requests: a JSON array of strings, or empty.
  ///    4 input_schema       text     The JSON Schema of requests, or empty.
  ///    5 output_schema      text     The JSON Schema of results, or empty.
  ///    6 is_unlisted        flag     The skill can be called, but not found. The relay gets no record.
  POSTHOUSE_COMMAND_LIST = 14,
  /// Limits the skill over all its workers. It directly follows SERVE, SUPERVISE or LIST, with its handle and in the
  /// same posthouse_port_send. Since version 8.
  ///    0 rate               text     The starts per second as a decimal number, or empty for no limit.
  ///    1 max_running        integer  The calls that run at a time, or 0 for no limit.
  ///    2 max_waiting        integer  The waiting calls beyond which new ones fail with overloaded, or 0 for no limit.
  ///    3 max_input          integer  The bytes of a request beyond which the program refuses it, or 0 for no limit. The relay
  ///                                  then stops storing a request that is clearly larger.
  ///    4 is_lease_default   flag     The user has not chosen the lease in SERVE. A cluster of several regions then lengthens
  ///                                  it to outlast a region's failover.
  ///    5 control_slots      integer  The control calls that this worker takes at a time, beside its concurrency.
  POSTHOUSE_COMMAND_LIMIT = 15,
  /// Erases a call with its request and its result, and cancels it if it has not ended. CANCELLED answers. Since
  /// version 8.
  ///    0 queue              text     The skill.
  ///    1 key                text     The call's idempotency key.
  ///    2 wait               time     The time that the program waits, or 0 for no limit.
  ///    3 user               text     The user whose own the key is, or empty. Since version 9.
  POSTHOUSE_COMMAND_ERASE = 16,
  /// Saves a lease's state for the call's later attempts: one piece of at most 16 MiB, between two parts of the result.
  /// The parts so far stay. SAVED answers. It requires can_save. Since version 8.
  POSTHOUSE_COMMAND_SAVE = 17,
  /// Ends a lease with a question. The piece is the state, as in SAVE; form 0 means none. Without can_ask, the call
  /// fails with the error type Unanswerable. Since version 8.
  ///    0 question           text     A JSON value. With the schema it has at most 1 MiB.
  ///    1 schema             text     The JSON Schema of the answer, or empty.
  ///    2 child_key          text     The key of the child whose question this is, or empty. The child gets the answer, and the
  ///                                  piece is ignored. Since version 9.
  ///    3 child_question_id  text     With child_key: the id of the child's question. Since version 9.
  POSTHOUSE_COMMAND_ASK = 18,
  /// Answers a question, under a new handle. The data is a JSON value other than null, of at most 1 MiB, which the
  /// program has checked against the schema. ACCEPTED answers, or FAILED with question_closed. Since version 8.
  ///    0 queue              text     The skill.
  ///    1 key                text     The call's idempotency key, or empty with `call`.
  ///    2 wait               time     The time that the program waits, or 0 for no limit.
  ///    3 question_id        text     The question's id.
  ///    4 call               handle   The open handle that has got the question, or 0 with `key`.
  ///    5 user               text     The user whose own the key is, or empty. Since version 9.
  ///    6 answered_by        text     The user who answers, or empty for the call's own. Since version 9.
  POSTHOUSE_COMMAND_ANSWER = 19,
  /// Has a worker take only the calls that are addressed to it, until END stops it. Since version 8.
  POSTHOUSE_COMMAND_RETIRE = 20,
  /// Changes a worker's concurrency. Running calls go on. Since version 8.
  ///    0 concurrency        integer  The calls that the worker takes at a time. A number outside 1 to 4,096 counts as the
  ///                                  nearer bound.
  POSTHOUSE_COMMAND_RESIZE = 21,
  /// Records a child in a lease's state, under a new handle. CHILD answers. The child ends with the lease's call. Since
  /// version 9.
  ///    0 parent             handle   A lease of this port.
  ///    1 queue              text     The child's skill.
  ///    2 name               text     The child's name, from which its key derives. A later attempt finds the child by it.
  ///    3 is_key             flag     The name is the key itself.
  ///    4 user               text     The child's user, or empty for none.
  ///    5 inherits_user      flag     The child has its parent's user instead, if the caller, the parent and the child are of
  ///                                  one tenant.
  ///    6 is_stored          flag     An earlier attempt has submitted the job without this command.
  POSTHOUSE_COMMAND_CHILD = 22,
  /// Asks for one page of the agent's jobs of a skill, the newest first. JOBS answers. Since version 9.
  ///    0 queue              text     The skill.
  ///    1 wait               time     The time that the program waits, or 0 for no limit.
  ///    2 user               text     The jobs' user, or empty for all jobs.
  ///    3 limit              integer  The largest number of jobs: 1 to 200.
  ///    4 page_token         text     The token of the page before, or empty.
  ///    5 states             texts    The jobs' states, as in STATUS, or none for all.
  POSTHOUSE_COMMAND_JOBS = 23,
  /// Sends the data as a message, under a new handle and behind the channel's earlier posts. RECEIPT or FAILED answers.
  /// END withdraws a message that has not left, and no event follows. The program bounds how many have no answer. Since
  /// version 9.
  ///    0 channel            handle   A channel of the port's agent.
  ///    1 is_synced          flag     The relay answers once the message is on its disk.
  POSTHOUSE_COMMAND_POST = 24,
  /// Waits for a channel's next messages, under a new handle. MESSAGES answers, or STOPPED once the channel is closed,
  /// or FAILED. The error messages_lost counts as one message. It cannot be given up. Since version 9.
  ///    0 channel            handle   A channel of the port's agent.
  ///    1 most               integer  The largest number of messages. They have about 1 MiB at most, unless one alone has more.
  POSTHOUSE_COMMAND_RECEIVE = 25,
  /// Marks the oldest received messages as read, before posthouse_port_send returns. All others come again after a
  /// close or a crash. The handle is ignored. Since version 9.
  ///    0 channel            handle   A channel of the port's agent.
  ///    1 count              integer  The number of messages.
  POSTHOUSE_COMMAND_ACKNOWLEDGE = 26
};

/// The codes of the frames that the library sends.
enum posthouse_event {
  /// The next piece of a call's result or a lease's request. The last piece of a result ends the handle.
  ///    0 call_id            text     The call's id with the first piece of its result, otherwise empty. Since version 7.
  ///    1 cursor             text     In the mode EVENTS: the place after this piece, unless its payload goes on. Otherwise
  ///                                  empty. Since version 8.
  POSTHOUSE_EVENT_PIECE = 1,
  /// The relay has stored further pieces.
  ///    0 pieces             integer  The number of pieces.
  POSTHOUSE_EVENT_STORED = 2,
  /// The result begins again: drop its pieces so far.
  POSTHOUSE_EVENT_RESTART = 3,
  /// The request of the mode SUBMIT, or an answer, is stored. Ends the handle.
  ///    0 call_id            text     The call's id. Since version 8.
  POSTHOUSE_EVENT_ACCEPTED = 4,
  /// An error, whose message is the data. Ends the handle.
  ///    0 kind               text     The error's class, such as auth or transport.
  ///    1 code               text     The code for `posthouse errors lookup`.
  ///    2 remedy             text     What the user can do.
  ///    3 error_type         text     The type of a handler's error, or empty. Since version 7.
  ///    4 error_data         text     The JSON data of a handler's error, or empty. Since version 7.
  ///    5 call_id            text     The id for `posthouse queue call`, or empty if the error concerns no call. Since version
  ///                                  7.
  ///    6 reason             text     Tells the cases of one code apart, or empty. caller_lapsed: the relay has ended the call
  ///                                  of a silent caller. call_unsent: no queue has got the call. call_unstarted: the call's
  ///                                  worker is gone, and no handler has seen the call. Since version 8.
  ///    7 retry_after        time     With overloaded: the time after which to call again. Otherwise 0. Since version 8.
  POSTHOUSE_EVENT_FAILED = 5,
  /// Answers PROBE. Ends the handle.
  ///    0 exists             flag     A worker has served the skill.
  ///    1 workers            integer  The number of its workers.
  ///    2 addresses          text     The addresses of at most 1,024 workers, with spaces between them. Stalled and retiring
  ///                                  workers are included. Since version 8.
  ///    3 unaddressed        integer  The number of workers that cannot be addressed, as they or the queue's node are of 0.3.0.
  ///                                  Since version 8.
  POSTHOUSE_EVENT_QUEUE = 6,
  /// The worker can get calls. Comes once.
  ///    0 fingerprint        text     The skill's fingerprint.
  POSTHOUSE_EVENT_SERVING = 7,
  /// The worker has a new call. This frame's piece is the saved state; form 0 means none. The request's first piece
  /// follows.
  ///    0 handle             handle   The lease's handle.
  ///    1 id                 text     The call's id, in hex.
  ///    2 caller_name        text     The name that the caller has signed.
  ///    3 caller_tenant      text     The caller's tenant.
  ///    4 caller_fingerprint text     The fingerprint of the caller's key.
  ///    5 is_verified        flag     A trusted root or the method `trust` verifies the caller.
  ///    6 attempt            integer  The number of this attempt, from 1. A question does not end an attempt.
  ///    7 timeout            time     The time until the call's deadline.
  ///    8 traceparent        text     W3C Trace Context.
  ///    9 tracestate         text     W3C Trace Context.
  ///   10 is_last_attempt    flag     A counted retry would make the call a dead letter. Since version 7.
  ///   11 affinity           text     The call's affinity key, or empty. Since version 7.
  ///   12 group              text     The call's group, or empty. Since version 7.
  ///   13 baggage            text     W3C Baggage. Since version 8.
  ///   14 can_ask            flag     The caller answers questions, and the relay stores them. Since version 8.
  ///   15 can_save           flag     The relay stores states. Since version 8.
  ///   16 answer             text     The JSON value that has answered the call's last question, or empty. Since version 8.
  ///   17 answer_schema      text     The schema against which the program checks the answer before it starts the handler, or
  ///                                  empty. Since version 8.
  ///   18 worker             text     The address of this worker, which all skills of the port share. Since version 8.
  ///   19 is_control         flag     The call takes a control slot. Since version 8.
  ///   20 user               text     The user for whom the caller says that it acts, or empty. Since version 8.
  ///   21 state_version      text     The version of the skill that has written the state. Since version 9.
  ///   22 answered_by        text     The user who has given the answer, or empty. Since version 9.
  ///   23 abort_code         text     Empty for an attempt. Otherwise the call has ended with this code, and the lease is for
  ///                                  the abort hook: its request is empty, and each failure is retried. Since version 9.
  POSTHOUSE_EVENT_LEASE = 8,
  /// The worker has stopped, or the channel of a RECEIVE is closed, which ends the handle. For handle 0: the agent is
  /// closed, and no event follows.
  POSTHOUSE_EVENT_STOPPED = 9,
  /// Answers STATUS, and ends the handle. Its piece is the handler's progress; form 0 means none. Since version 7.
  ///    0 state              text     unknown, waiting, delayed, running, asking, succeeded, failed, cancelled or dead_letter.
  ///    1 attempt            integer  The number of attempts so far.
  ///    2 code               text     The error code of a call that has failed, or empty.
  ///    3 detail             text     The state in words.
  ///    4 call_id            text     The call's id. Since version 8.
  ///    5 question_id        text     With the state asking: as in QUESTION. Otherwise empty. Since version 8.
  ///    6 question           text     As in QUESTION. Since version 8.
  ///    7 schema             text     As in QUESTION. Since version 8.
  ///    8 last_turn          text     pending, done or failed, or empty if the call has had no last turn. Since version 9.
  POSTHOUSE_EVENT_STATUS = 10,
  /// Answers CANCEL or ERASE, and ends the handle. Since version 7.
  ///    0 was_found          flag     The relay had the call.
  POSTHOUSE_EVENT_CANCELLED = 11,
  /// Comes for handle 0 while a worker is supervised. Taking it shows that the program runs; it needs no answer. Since
  /// version 7.
  POSTHOUSE_EVENT_HEARTBEAT = 12,
  /// A worker's health. Only posthouse_port_health returns it. Since version 7.
  ///    0 queue              text     The skill.
  ///    1 state              text     serving, starting, disconnected, refused, stalled or draining.
  ///    2 reason             text     Why the worker is not serving, or empty.
  POSTHOUSE_EVENT_HEALTH = 13,
  /// The call waits for an answer. Each question comes once, after the pieces before it, and needs no TAKE. Since
  /// version 8.
  ///    0 id                 text     The id for ANSWER.
  ///    1 question           text     A JSON value.
  ///    2 schema             text     The JSON Schema of the answer, or empty.
  ///    3 call_id            text     The call's id.
  POSTHOUSE_EVENT_QUESTION = 14,
  /// Answers one SAVE, in their order: the state is durable. STORED does not count states. Since version 8.
  POSTHOUSE_EVENT_SAVED = 15,
  /// Names the worker whose pieces or error follow. A worker of 0.3.0 has no address, and a refusal names none. Since
  /// version 8.
  ///    0 address            text     The worker's address: 16 hexadecimal digits.
  POSTHOUSE_EVENT_WORKER = 16,
  /// Answers CHILD, and ends the handle. The program then sends CALL with is_child, or FOLLOW if the job is stored.
  /// Since version 9.
  ///    0 key                text     The child's idempotency key.
  ///    1 user               text     The child's user, or empty.
  ///    2 is_per_user        flag     The key is that user's own.
  ///    3 is_stored          flag     An earlier attempt has submitted the job.
  POSTHOUSE_EVENT_CHILD = 17,
  /// Answers JOBS, and ends the handle. The data is a JSON array of objects with key, user (or null) and
  /// created_unix_ms. Since version 9.
  ///    0 next_page_token    text     Empty if no page follows.
  POSTHOUSE_EVENT_JOBS = 18,
  /// Answers POST, and ends the handle. The data is the message's sequence number (8 bytes). Since version 9.
  POSTHOUSE_EVENT_RECEIPT = 19,
  /// Answers RECEIVE, and ends the handle. The data is that of posthouse_take_with_members. Since version 9.
  POSTHOUSE_EVENT_MESSAGES = 20
};

/// A piece's form is a kind and two flags. Kind 0 has no payload, and ends a stream.
enum posthouse_form {
  /// The payload is bytes.
  POSTHOUSE_FORM_BYTES = 1,
  /// The payload is UTF-8.
  POSTHOUSE_FORM_TEXT = 2,
  /// The payload is a JSON value.
  POSTHOUSE_FORM_JSON = 3,
  /// A handler's error, as its last piece: "call_failed", a space, the text.
  POSTHOUSE_FORM_FAILURE = 4,
  /// The mask of the kind.
  POSTHOUSE_FORM_KIND = 15,
  /// The payload is one part of a stream.
  POSTHOUSE_FORM_STREAMED = 64,
  /// The payload goes on in the next piece.
  POSTHOUSE_FORM_CONTINUED = 128
};

/// What a caller does with the result.
enum posthouse_mode {
  /// The caller gathers the whole result, and accepts RESTART.
  POSTHOUSE_MODE_COLLECT = 0,
  /// The caller uses each piece as it comes.
  POSTHOUSE_MODE_STREAM = 1,
  /// The caller waits only until the request is stored.
  POSTHOUSE_MODE_SUBMIT = 2,
  /// The caller uses each piece as it comes, gets its cursor, and accepts RESTART. From version 8.
  POSTHOUSE_MODE_EVENTS = 3
};

// The generated section ends here.

/// Sends whole frames and returns 0. For a closed port or a malformed frame it sends none and returns -1.
int32_t posthouse_port_send(int32_t port, const uint8_t *frames, size_t count);

/// Takes all events that wait, for posthouse_free, and returns their length. It does not wait.
size_t posthouse_port_take(int32_t port, uint8_t **out);

/// Calls `callback` whenever the port goes from no events to some, and at once if some wait. NULL removes it. Since version 6.
void posthouse_port_notify(int32_t port, posthouse_callback callback, void *context);

/// Claims a lease of a supervised worker, directly before its request is decoded and its handler starts. Download the request
/// first, so that a stop meanwhile costs no attempt. Returns 1 if the attempt may start. Returns 0 if
/// the lease was lost or given back: the program drops it, and owes no command. It does not wait. Since version 7.
int32_t posthouse_port_begin(int32_t port, int64_t lease);

/// Returns the length of one HEALTH frame for each of the port's workers, and the frames for posthouse_free. It takes no event
/// and does not wait, so another thread can ask while the program's loop is blocked. Since version 7.
size_t posthouse_port_health(int32_t port, uint8_t **out);

// --- JSON Schemas (since version 7). These functions do their work on the calling thread.

/// Compiles a schema, and returns its number, which is positive. For a schema that cannot be used it returns 0, and puts the
/// reason into `*out`, for posthouse_free, and the reason's length into `*out_count`.
int64_t posthouse_schema_compile(const uint8_t *schema, size_t count, uint8_t **out, size_t *out_count);

/// Returns 0 if the JSON text fits the schema. Otherwise it puts {"path": ..., "message": ...} into `*out`, for posthouse_free,
/// and returns its length. The path names the field, as in "items[2].price". Nothing fits a schema that was released.
size_t posthouse_schema_check(int64_t schema, const uint8_t *json, size_t count, uint8_t **out);

/// Releases a schema. An unknown number is ignored.
void posthouse_schema_release(int64_t schema);

#ifdef __cplusplus
}
#endif
#endif
