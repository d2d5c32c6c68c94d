//! Files as each product delivers them.

use super::*;

const TWO_TABLES: &str = "# ----------\n# Pages and screens: Page path and screen class\n# Account: News\n# ----------\n# \n\
    # Mobile traffic\n# Start date: 20261201\n# End date: 20261202\n\
    Page path and screen class,Date,Views\n/,20261201,60\n/a,20261201,30\n\n\
    # \n# All Users\n# Start date: 20261201\n# End date: 20261202\n\
    Page path and screen class,Date,Views\n/,20261201,100\n/a,20261201,50\n\n\
    # All Users\n# Start date: 20261201\n# End date: 20261202\nNth day,Views\n0000,150\n0001,0\n";
const UMAMI: &str = "website_id,session_id,hostname,url_path,url_query,referrer_path,page_title,event_type,event_name,tag,created_at\n\
    w,s1,example.com,/a,,/from,\"A,\nb\",1,,,2026-12-20 10:00:00\n\
    w,s1,example.com,/a,,/from,A,1,,,2026-12-20T10:05:00.000Z\n\
    w,s2,example.com,/a,\\N,/from,A,1,,,2026-12-20 23:30:00\n\
    w,s3,example.com,/a,,/from,A,2,signup,,2026-12-20 11:00:00\n\
    w,s3,example.com,/#top,p=17,/from,B,1,,,12/20/2026 11:00\n";

#[test]
fn only_the_table_of_all_users_counts_in_a_file_of_google_analytics() {
    let export = read(TWO_TABLES);
    assert_eq!(rows(&export), ["2026-12-01 / 100 -", "2026-12-01 /a 50 -"]);
    assert_eq!(export.layout.tables, ["Mobile traffic", "All Users"]);
    assert_eq!((export.layout.table.as_str(), export.bad_lines), ("All Users", 0));
    let choice = Choice { table: Some("Mobile traffic".to_owned()), ..Choice::default() };
    let mobile = Export::read(TWO_TABLES.as_bytes(), &choice).unwrap();
    assert_eq!(
        (rows(&mobile), mobile.bad_lines),
        (vec!["2026-12-01 / 60 -".into(), "2026-12-01 /a 30 -".into()], 0)
    );
}

#[test]
fn only_all_users_count_in_a_column_of_segments() {
    for (column, all) in [("Segment", "All Users"), ("Yleisö", "Kaikki käyttäjät")] {
        let export = read(&format!(
            "{column},Date,Page path,Views\n,,,240,Grand total\nMobile,20261201,/,90\n{all},20261201,/,150\n"
        ));
        assert_eq!((rows(&export), export.bad_lines), (vec!["2026-12-01 / 150 -".to_owned()], 0));
        assert_eq!(export.layout.tables, ["Mobile", all]);
    }
}

#[test]
fn only_all_users_count_among_segments_side_by_side() {
    let export =
        read(",Segment,Mobile,All Users,Totals\nDate,Page path,Views,Views,Views\n20261201,/,90,150,240\n");
    assert_eq!(rows(&export), ["2026-12-01 / 150 -"]);
    assert_eq!(export.layout.views.as_deref(), Some("Views (All Users)"));
}

#[test]
fn views_without_a_page_count_for_their_day() {
    let matomo = "Date,Label,Pageviews,Metadata: url\n2026-12-01,/a - b,1,https://example.com/a - b\n\
        2026-12-01,/news/ - Others,50,\n2026-12-01,/news/ - Muut,5,\n2026-12-01,Page URL not defined,2,\n";
    let export = try_read(&utf16(matomo)).unwrap();
    assert_eq!(
        rows(&export),
        [
            "2026-12-01 https://example.com/a - b 1 -",
            "2026-12-01  50 -",
            "2026-12-01  5 -",
            "2026-12-01  2 -"
        ]
    );
    let google = read("Date,Page path,Views\n20261201,(other),7\n20261201,(not set),3\n20261201,,1\n");
    assert_eq!(rows(&google), ["2026-12-01  7 -", "2026-12-01  3 -", "2026-12-01  1 -"]);
    assert_eq!(rows(&read("page,views\n/news/ - Others,50\n")), ["-  50 -"]);
}

#[test]
fn google_analytics_is_read_in_any_language() {
    let french = read(
        "# Tous les utilisateurs\n# Date de début : 20261201\n# Date de fin : 20261202\n\
         Chemin de la page et classe de l'écran,Date,Vues,Utilisateurs actifs,Nombre d'événements\n\
         ,,12,5,40,Total général\n/été,20261201,12,5,40\n",
    );
    assert_eq!(
        (french.product, rows(&french)),
        ("Google Analytics", vec!["2026-12-01 /été 12 5".to_owned()])
    );
    assert_eq!(french.range, Some((Date::constant(2026, 12, 1), Date::constant(2026, 12, 2))));
    let hungarian = read("Oldal elérési útja,Dátum,Megtekintések\n/a,20261201,12\n");
    assert_eq!(rows(&hungarian), ["2026-12-01 /a 12 -"]);
}

#[test]
fn matomo_is_read_in_any_language() {
    let text = "Date\tLibellé\tVues de page uniques\tVues\tMétadonnées : url\n\
        2026-12-01\t/a\t2\t3\thttps://example.com/a\n2026-12-01\t/news/ - Autres\t4\t5\t\n";
    let export = try_read(&utf16(text)).unwrap();
    assert_eq!(export.product, "Matomo");
    assert_eq!(rows(&export), ["2026-12-01 https://example.com/a 3 -", "2026-12-01  5 -"]);
}

#[test]
fn a_scheduled_report_of_matomo_has_one_table_of_pages() {
    let export = read(
        "Country\nlabel,nb_visits\nFrance,3\n\nUser IDs\nNo data available\n\nPage URLs\nlabel,nb_visits,nb_hits\n/a,2,3\n\n\
         Exit pages\nlabel,nb_visits,exit_nb_visits\n/a,2,1\n\nPage titles\nlabel,nb_visits,nb_hits\nHome,2,3\n",
    );
    assert_eq!((rows(&export), export.bad_lines), (vec!["- /a 3 -".to_owned()], 0));
    assert_eq!(export.layout.table, "Page URLs");
}

#[test]
fn the_zip_file_of_plausible_is_read_as_it_is_downloaded() {
    let export = try_read(&zip(&[
        ("imported_visitors_20261201_20261202.csv", "date,visitors,pageviews\n2026-12-01,9,20\n"),
        (
            "imported_sources_20261201_20261202.csv",
            "date,source,referrer,pageviews\n2026-12-01,A,a.example/x,20\n",
        ),
        (
            "imported_entry_pages_20261201_20261202.csv",
            "date,entry_page,visitors,pageviews\n2026-12-01,/a,9,20\n",
        ),
        (
            "imported_custom_events_20261201_20261202.csv",
            "date,name,path,visitors,events\n2026-12-01,404,/x,1,1\n",
        ),
        ("__MACOSX/._imported_pages_20261201_20261202.csv", "\0\u{5}"),
        (
            "imported_pages_20261201_20261202.csv",
            "date,hostname,page,visits,visitors,pageviews\n2026-12-01,example.com,/a,8,7,11\n",
        ),
    ]))
    .unwrap();
    assert_eq!(
        (export.product, rows(&export)),
        ("Plausible", vec!["2026-12-01 https://example.com/a 11 7".into()])
    );
    assert_eq!(export.layout.table, "imported_pages_20261201_20261202.csv");
}

#[test]
fn the_zip_file_of_the_dashboard_of_plausible_has_pages_without_days() {
    let export = try_read(&zip(&[
        ("visitors.csv", "date,visitors,pageviews\n2026-12-01,9,20\n"),
        ("entry_pages.csv", "name,unique_entrances,total_entrances\n/a,5,6\n"),
        ("pages.csv", "name,visitors,pageviews,bounce_rate\n/a,7,11,50\n"),
    ]))
    .unwrap();
    assert_eq!(rows(&export), ["- /a 11 7"]);
    assert!(export.require_days().unwrap_err().to_string().contains("Imports & Exports"));
}

#[test]
fn the_page_views_of_umami_are_counted_by_local_day() {
    let other_files =
        "website_id,session_id,url_path,data_key,data_type,created_at\nw,s1,/a,plan,1,2026-12-20 11:00:00\n";
    for bytes in [UMAMI.as_bytes(), &zip(&[("event_data.csv", other_files), ("website_event.csv", UMAMI)])] {
        let export = try_read(bytes).unwrap();
        assert_eq!((export.product, export.bad_lines), ("Umami", 0));
        let story = "2026-12-20 https://example.com/?p=17#top 1 1";
        assert_eq!(rows(&export), [story, "2026-12-20 https://example.com/a 3 2"]);
        let choice = Choice { timezone: TimeZone::get("Europe/Berlin").ok(), ..Choice::default() };
        assert_eq!(
            rows(&Export::read(bytes, &choice).unwrap()),
            [story, "2026-12-20 https://example.com/a 2 1", "2026-12-21 https://example.com/a 1 1"]
        );
    }
    assert_eq!(refusal(other_files), "choose the column of views: data_type");
}

#[test]
fn pages_and_screens_has_no_days_and_the_message_says_how_to_get_them() {
    let export =
        read("# Start date: 20261201\n# End date: 20261202\nPage path and screen class,Views\n/,9\n");
    let error = export.require_days().unwrap_err().to_string();
    assert!(
        error.contains("its columns are Page path and screen class, Views") && error.contains("Explore"),
        "{error}"
    );
    assert_eq!(read(TWO_TABLES).require_days(), Ok(()));
}
