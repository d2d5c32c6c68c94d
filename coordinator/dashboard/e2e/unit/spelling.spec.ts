// Near spellings of names that match nothing.

import { expect, test } from "@playwright/test";
import { nearSpelling } from "../../src/text/spelling";

test("a near spelling differs in capitals, accents, punctuation, its host or a few letters", () => {
  const names = ["Ann Lee", "José", "/cart", "/checkout", "https://shop.example/pay", "sign_up", "newsletter_signup"];
  const nearest = {
    "ann lee": "Ann Lee",
    jose: "José",
    "/checkout/": "/checkout",
    "/chekout": "/checkout",
    "/pay": "https://shop.example/pay",
    signup: "sign_up",
    "/car": undefined,
    "Ben Lee": undefined,
  };
  for (const [typed, near] of Object.entries(nearest)) expect(nearSpelling(typed, names), typed).toBe(near);
});
