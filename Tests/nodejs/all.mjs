// The suite, with the longest files first. Tests that share a relay run in turn, because some stop it.
import "./workers.mjs";
import "./sigterm.mjs";
import "./options.mjs";
import "./calls.mjs";
import "./catalogue.mjs";
import "./channels.mjs";
import "./credentials.mjs";
import "./handles.mjs";
import "./retries.mjs";
import "./routing.mjs";
import "./dispatch.mjs";
import "./lifecycle.mjs";
import "./waits.mjs";
import "./failures.mjs";
import "./values.mjs";
import "./process.mjs";
import "./settings.mjs";
