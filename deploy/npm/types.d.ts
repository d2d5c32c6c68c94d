// Public interface of the package.

/** Facts about a page. The tracker takes missing ones from the page's markup. */
export interface Page {
  /** Headline. */
  title?: string;
  /** Full names of the authors with commas between them, or a list of any names. */
  author?: string | readonly string[];
  section?: string;
  /** Tags with commas between them, or a list. */
  tags?: string | readonly string[];
  /** HTTP status. A page with 400 or more is a dead link, and not a view. */
  status?: number;
  /** Time of publication. A text has the form of RFC 3339. */
  published?: string | Date;
  /** Number of words of the story. */
  words?: number;
}

/** Settings of the tracker. */
export interface Options extends Page {
  /** Address of the edge, like `https://edge.example.com`, or the path of a proxy to it, like `/r`. */
  edge: string;
  /** Name of the site. Default: the page's host without `www.` */
  site?: string;
  /** Dimensions of all events. */
  dimensions?: Record<string, string>;
  /** Query parameters whose change is a view, like `["page", "id"]`. Set them in `--keep-params` too. */
  params?: readonly string[];
  /** For apps whose routes follow `#`: `/#/cart` is the page `/cart`. */
  hash?: boolean;
  /** Keeps unanswered posts in `localStorage`, and remembers visits, which tells new, returning and loyal readers apart. */
  storage?: boolean;
  /** Counts clicks on links to other sites and on downloads. */
  links?: boolean;
  /** Counts nothing until `consent(true)`. With `"link"`, `sessionStorage` keeps the link that brought the reader until then. */
  consent?: boolean | "link";
  /** With `ignore`, browsers that ask not to be tracked count too. The edge needs `--do-not-track ignore` as well. */
  doNotTrack?: "honor" | "ignore";
  /** Address of the dashboard, which may then open its overlay on the page. */
  dashboard?: string;
  /** Nonce of the page's content security policy, for the script of the overlay. */
  nonce?: string;
}

/** Content of an event of your own. */
export interface EventDetails {
  /** Id of an order. Events with the same kind and id count once. */
  id?: string | number;
  /** True if `id` names an order, and false if it names something else, such as a form. Default: the edge goes by the kind and the amount. */
  order?: boolean;
  /** Page of the event. Default: the current one. */
  url?: string;
  /** Texts to filter and group by. */
  dimensions?: Record<string, string | string[]>;
  /** Whole numbers for measures. */
  values?: Record<string, number>;
  /** Any JSON of up to 4,096 bytes. It is stored with the event, and counts in no number. */
  properties?: unknown;
}

/**
 * Counts this page and each later one of a single-page app. Does nothing on a server, or if the tracker runs already.
 *
 * @throws TypeError if `edge` is not an address.
 */
export function init(options: Options): void;

/** Replaces the facts about the page. Call it whenever a single-page app shows another page. Does nothing on a server. */
export function describe(page: Page): void;

/** Sends an event of any kind. Up to 100 calls wait for `init`. Does nothing on a server. */
export function track(kind: string, details?: EventDetails): void;

/** Sets the dimension `reader` of all later events, and of a view that is not sent yet. Does nothing on a server. */
export function reader(type: "subscriber" | "registered" | "anonymous"): void;

/** Tells if the reader agrees to be counted. The device remembers the answer. Does nothing on a server. */
export function consent(agrees: boolean): void;

/** Calls back with a text by which your server adds a purchase to this visit. Does not call back while the reader is not counted. */
export function visit(callback: (text: string) => void): void;
