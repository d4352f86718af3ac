# Writes force_page.inc: page.html.in with Chart.js and its licence in it, as a C++ string literal.
# Without Chart.js the string is empty, and `cinnabar bench force --html` reports that.
set(page "")
if(CINNABAR_CHART_JS)
    set(template ${CMAKE_CURRENT_LIST_DIR}/page.html.in)
    set(licence ${CMAKE_CURRENT_LIST_DIR}/chart_js_licence.txt)
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS
                 ${template} ${licence} ${CINNABAR_CHART_JS})
    file(READ ${CINNABAR_CHART_JS} CHART_JS)
    file(READ ${licence} CHART_JS_LICENCE)
    file(READ ${template} page)
    string(CONFIGURE "${page}" page @ONLY)
endif()
file(CONFIGURE OUTPUT generated/force_page.inc CONTENT "R\"force_page(@page@)force_page\"\n" @ONLY)
