// Screen of an owner in an empty installation, or at the address of an unknown site.

import type { ViewProps } from "../../parts/problems";
import { isSite } from "../../state/address";
import "./settings.css";
import { AddSiteForm } from "./site-form";

export function FirstSite({ address: { site }, sites, navigate }: Pick<ViewProps, "address" | "sites" | "navigate">) {
  return (
    <section class="first first-site" data-testid="first-site">
      <h1>Add a site</h1>
      <p>Name your website. You then get one line of HTML that counts it.</p>
      <AddSiteForm key={site} name={isSite(site) ? site : ""} sites={sites} navigate={navigate} />
    </section>
  );
}
