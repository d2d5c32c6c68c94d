//! Words of exports in common languages. They are hints: without them, the reader goes by content, or asks.
//!
//! Each list separates its words by `|`. Names of columns have the form of [`normal`], and an earlier name is preferred.

use std::collections::HashMap;
use std::sync::LazyLock;

// `time` is the name in Tidemark's own CSV.
const DATE: &str =
    "date|day|datum|tag|jour|time|eventdate|dayindex|fecha|data|dato|tarih|дата|日付|日期|날짜";
// An address is exact, and a label is not.
const PAGE: &str = "metadataurl|pageurl|url|pagelocation|fullpageurl|pagepath+querystringandscreenclass|pagepath+querystring|\
    pagepathandscreenclass|pagepath|pagepathplusquerystring|unifiedpagepathscreen|seitenpfadundbildschirmklasse|seitenpfad|page|path|\
    pathname|urlpath|seite|name";
const LABEL: &str = "label|bezeichnung|libellé|étiquette|etiqueta|etichetta|rótulo|etykieta";
const HOST: &str =
    "hostname|host|nomd'hôte|nombredehost|nomehost|nomedohost|hostnaam|nazwahosta|имяхоста|ホスト名|主机名";
const VIEWS: &str = "nbhits|pageviews|views|screenpageviews|aufrufe|seitenansichten|seitenaufrufe|hits|pagesvues|vues|vuesdepage|vistas|\
    páginasvistas|visualizaciones|númerodevisitasapáginas|visualizzazioni|visualizzazionidipagina|pagineviste|visualizações|\
    visualizaçõesdepágina|exibições|weergaven|paginaweergaven|wyświetlenia|odsłony|zobrazení|visningar|sidvisningar|visninger|\
    sidevisninger|katselukerrat|görüntüleme|просмотры|просмотрыстраниц|перегляди|表示回数|ページビュー数|ページビュー|浏览次数|浏览量|瀏覽|조회수";
const VISITORS: &str = "nbuniqvisitors|sumdailynbuniqvisitors|uniquevisitors|visitors|activeusers|totalusers|users|uniques|aktivenutzer|\
    nutzerinsgesamt|nutzer|eindeutigebesucher|besucher|utilisateursactifs|utilisateurs|visiteursuniques|visiteurs|usuariosactivos|usuarios|\
    visitantesúnicos|visitantes|utentiattivi|utenti|visitatoriunici|usuáriosativos|usuários|actievegebruikers|gebruikers|uniekebezoekers|\
    aktywniużytkownicy|użytkownicy|активныепользователи|пользователи|アクティブユーザー|ユーザー|活跃用户|用户|활성사용자|사용자";
/// Columns whose values repeat the same views. Universal Analytics compares two ranges in this way.
const SEGMENT: &str = "segment|segmentname|segmento|segmentti|szegmens|сегмент|セグメント|细分|區隔|세그먼트|comparison|vergleich|comparaison|\
    comparación|confronto|comparação|vergelijking|audiencename|daterange|zeitraum";

/// Parts of the names of columns with dates that are not the days of views.
pub(super) const NOT_DAYS: &str =
    "publi|veröffentlich|creat|modif|updat|first|last|week|month|woche|monat|semaine|mois";
/// Parts of the names of columns with addresses that are not the viewed pages.
pub(super) const NOT_PAGES: &str =
    "entry|exit|landing|refer|source|previous|link|einstieg|ausstieg|destination|destino";
/// Parts of the names of columns with whole numbers that are not views.
pub(super) const NOT_VIEWS: &str = "sess|sesi|sitzung|visit|besuch|user|uniq|entr|exit|bounce|click|klick|clic|impression|event|ereignis|\
    conver|download|type|duration|time|rate|nth|revenue|value|status|rank";
/// Beginnings and endings of the names of columns in which each view has one value, so that rows add up.
pub(super) const NOT_SEGMENTS: &str = "title|pagetitle|titel|seitentitel|tytuł|titre|título|titolo|device|gerät|appareil|dispositivo|browser|system|country|land|pays|país|\
    paese|region|city|language|sprache|source|quelle|medium|channel|campaign|author|eventname|contentgroup|established|query";

const ALL_USERS: &str = "all users|all visits|all sessions|alle nutzer|alle besuche|tous les utilisateurs|todos los usuarios|tutti gli utenti|\
    todos os usuários|todos os utilizadores|alle gebruikers|wszyscy użytkownicy|všichni uživatelé|alla användare|alle brugere|alle brukere|\
    kaikki käyttäjät|tüm kullanıcılar|все пользователи|усі користувачі|すべてのユーザー|所有用户|所有使用者|모든 사용자";
const ALL: &str = "all|alle|tous|todos|tutti|все";
const SUMS: &str = "total|totals|grand total|subtotal|sum|gesamt|gesamtsumme|gesamtergebnis|summe|total général|totaux|total general|totales|\
    totale|totale complessivo|total geral|totaal|eindtotaal|suma|razem|итого|всего|合計|総計|总计|합계";
const OTHERS: &str = "others|andere|sonstige|autres|otros|altri|altro|outros|overige|anderen|inne|pozostałe|другие|その他|其他";

/// Prefix of the names in Universal Analytics, as its API, databases and R write it.
const GOOGLE_PREFIXES: [&str; 3] = ["ga:", "ga_", "ga."];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Date,
    Page,
    /// Matomo's name of a page or a folder.
    Label,
    Host,
    Views,
    Visitors,
    Segment,
}

/// Meaning of a column according to its name.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hint {
    pub(super) role: Role,
    /// The lowest rank is preferred.
    pub(super) rank: usize,
}

static HINTS: LazyLock<HashMap<&str, Hint>> = LazyLock::new(|| {
    let mut hints = HashMap::new();
    for (role, names) in [
        (Role::Date, DATE),
        (Role::Page, PAGE),
        (Role::Label, LABEL),
        (Role::Host, HOST),
        (Role::Views, VIEWS),
        (Role::Visitors, VISITORS),
        (Role::Segment, SEGMENT),
    ] {
        for name in names.split('|') {
            hints.insert(name, Hint { role, rank: hints.len() });
        }
    }
    hints
});

pub(super) fn hint(normal_name: &str) -> Option<Hint> {
    HINTS.get(normal_name).copied()
}

/// Returns one spelling for `Page path`, `page_path`, `pagePath` and `ga:pagePath`.
pub(super) fn normal(name: &str) -> String {
    let name = name.trim_matches(['"', '\u{feff}']).to_lowercase();
    // Matomo translates the first word of `Metadata: url`.
    if name.ends_with(": url") {
        return "metadataurl".to_owned();
    }
    let name = GOOGLE_PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(&name);
    name.replace(|letter: char| letter.is_whitespace() || matches!(letter, '_' | '-' | '.' | ':'), "")
}

pub(super) fn has_part(normal_name: &str, parts: &str) -> bool {
    parts.split('|').any(|part| normal_name.contains(part))
}

pub(super) fn is_all_users(text: &str) -> bool {
    is_listed(text, ALL_USERS)
}

pub(super) fn is_all(text: &str) -> bool {
    is_listed(text, ALL)
}

pub(super) fn is_sum(text: &str) -> bool {
    is_listed(text.trim_end_matches([':', ' ']), SUMS)
}

/// Reports if a text is Matomo's word for the pages beyond its limit.
pub(super) fn is_others(text: &str) -> bool {
    is_listed(text, OTHERS)
}

fn is_listed(text: &str, words: &str) -> bool {
    // Most texts are paths or numbers.
    if !text.starts_with(char::is_alphabetic) || text.contains('/') {
        return false;
    }
    let text = text.to_lowercase();
    words.split('|').any(|word| word == text)
}
