// Mail server that accepts every mail, and keeps its text.

import { type AddressInfo, createServer } from "node:net";
import { createInterface } from "node:readline";

export class MailServer {
  readonly mails: string[] = [];

  private readonly server = createServer((socket) => {
    /** Lines of the mail that is arriving. */
    let lines: string[] | undefined;
    socket.write("220 ready\r\n");
    const input = createInterface({ input: socket, crlfDelay: Number.POSITIVE_INFINITY });
    // The program is killed at the end of a test.
    input.on("error", () => undefined);
    input.on("line", (line) => {
      if (lines && line !== ".") return void lines.push(line);
      if (lines) this.mails.push(decodeQuoted(lines.join("\n")));
      lines = line === "DATA" ? [] : undefined;
      socket.write(lines ? "354 go on\r\n" : "250 ok\r\n");
    });
  });

  /** Returns the value for `--mail-server`. */
  async start(): Promise<string> {
    await new Promise<void>((resolve) => this.server.listen(0, "127.0.0.1", resolve));
    return `smtp://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  end(): void {
    this.server.close();
  }
}

/** Undoes quoted-printable as far as a link needs it. */
function decodeQuoted(mail: string): string {
  return mail.includes("quoted-printable") ? mail.replaceAll("=\n", "").replaceAll("=3D", "=") : mail;
}
