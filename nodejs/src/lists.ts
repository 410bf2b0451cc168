// The lists of an agent's own jobs.

import type { Calls } from "./calls";
import { Command, encodeJobs, parseJobs, QuestionEvent } from "./frames";
import { CallHandle, CallStatus } from "./handle";
import { check, checkOptions, Rules, WAIT, WaitOptions } from "./input";
import { Handle, QUERY_MS, steps } from "./job";
import { Question, readQuestion } from "./question";

/** The state of a job that the relay has. */
export type JobState = Exclude<CallStatus["state"], "unknown">;

/** The options of `Agent.jobs`. */
export interface JobOptions extends WaitOptions {
  /** One or more states, such as `asking` for the open questions. Default: all. */
  state?: JobState | readonly JobState[];
  /** The user whose jobs are meant. Default: all jobs. */
  user?: string;
  /** The largest number of jobs on the page, up to 200. Default: 50. */
  limit?: number;
  /** The `nextPageToken` of the previous page of the same list. */
  pageToken?: string;
}

/** A job in a list. */
export interface Job<Result = unknown> {
  /** The job's handle, with its `key` and its `user`. */
  handle: CallHandle<Result>;
  /** The job's status, with its open `question`. */
  status: CallStatus;
  /** When the relay stored the job. */
  created: Date;
}

/** One page of `Agent.jobs`. A page that is not the last may have fewer jobs than its limit. */
export interface JobPage<Result = unknown> {
  /** The jobs, the newest first. */
  jobs: Job<Result>[];
  /** The `pageToken` of the next page, unless this is the last. */
  nextPageToken?: string;
}

/** An entry in the data of the event JOBS. */
interface Entry {
  key: string;
  user: string | null;
  created_unix_ms: number;
}

const JOBS: Rules<JobOptions> = { ...WAIT, state: "any", user: "word", limit: "limit", pageToken: "text" };
const STATES: readonly JobState[] = [
  "waiting", "delayed", "running", "asking", "succeeded", "failed", "cancelled", "dead_letter",
];
const PAGE_JOBS = 50;

/** One malformed question must not hide a whole page. The job's own handle reports it. */
function readQuestionIfValid(event: QuestionEvent): Question | undefined {
  try {
    return readQuestion(event);
  } catch {
    return undefined;
  }
}

/** @internal */
export async function listJobs<Result>(calls: Calls, skill: string, options: JobOptions): Promise<JobPage<Result>> {
  const { signal, timeoutMs, state = [], user, limit = PAGE_JOBS, pageToken } = checkOptions(options, JOBS);
  const states = [state].flat().map((one) => check(one, STATES, "state"));
  const rest = steps({ signal, waitMs: timeoutMs }, QUERY_MS);
  const encode = (fields: object): string => encodeJobs({ ...fields, limit, pageToken, states });
  const { fields, data } = await (await calls.query({ skill, user }, Command.Jobs, encode, rest())).frame();

  const readJob = async (entry: Entry): Promise<Job<Result>> => {
    const handle = new Handle<Result>(calls, skill, entry.key, entry.user ?? undefined);
    return { handle, status: await handle.readStatus(rest(), readQuestionIfValid), created: new Date(entry.created_unix_ms) };
  };
  const entries: Entry[] = JSON.parse(data.toString());
  const jobs = await Promise.all(entries.map(readJob));
  // A job may have moved on since the relay has listed it.
  const selected: readonly string[] = states.length > 0 ? states : STATES;
  return {
    jobs: jobs.filter(({ status }) => selected.includes(status.state)),
    nextPageToken: parseJobs(fields).nextPageToken || undefined,
  };
}
