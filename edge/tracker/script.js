// Entry point of the script that an edge serves. The npm package calls `run` itself.

import { run } from "./tidemark.js";

const trackerElement = document.currentScript || /** @type {HTMLScriptElement} */ (document.querySelector("script[data-site]"));
run(trackerElement, edgeSettings.honorsDoNotTrack, edgeSettings.sitesWithSubdomains);
