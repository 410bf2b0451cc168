// One process runs all tests in turn: some stop the relay.
import "./calls.mjs";
import "./catalogue.mjs";
import "./channels.mjs";
import "./credentials.mjs";
import "./handles.mjs";
import "./retries.mjs";
import "./routing.mjs";
import "./workers.mjs";
import "./process.mjs";
import "./settings.mjs";
